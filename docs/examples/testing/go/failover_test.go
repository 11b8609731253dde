package orders

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestNoOrderIsLostWhenTheLeaderDies(t *testing.T) {
	cluster := startCluster(t, 3)
	highwater(t, "topic", "create", "orders", "--admin", cluster.Admin)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(cluster.Bootstrap, ",")...),
		kgo.DefaultProduceTopic("orders"),
		// By default the client may wait five seconds before it asks for the new leader.
		kgo.MetadataMinAge(100*time.Millisecond),
	)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	produce := func(order string) {
		if err := client.ProduceSync(ctx, kgo.StringRecord(order)).FirstErr(); err != nil {
			t.Fatalf("cannot produce %q: %v", order, err)
		}
	}

	produce("a book")
	leader, _, err := client.PartitionLeader("orders", 0)
	if err != nil {
		t.Fatal(err)
	}
	highwater(t, "dev", "kill", fmt.Sprint(leader), "--dir", cluster.Dir)
	produce("a lamp")

	client.AddConsumeTopics("orders")
	var orders []string
	for len(orders) < 2 && ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			orders = append(orders, string(record.Value))
		})
	}
	if want := []string{"a book", "a lamp"}; !slices.Equal(orders, want) {
		t.Errorf("read %q, want %q", orders, want)
	}
}
