// Consumer prints each order at least once.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	servers := cmp.Or(os.Getenv("BOOTSTRAP_SERVERS"), "127.0.0.1:9092")
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(servers, ",")...),
		kgo.MetadataMinAge(250*time.Millisecond),
		kgo.ConsumeTopics("orders"),
		kgo.ConsumerGroup("shipping"),
		kgo.ServerSideBalancer(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.AutoCommitMarks(),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	running, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	for {
		fetches := client.PollFetches(running)
		if running.Err() != nil {
			return
		}
		fetches.EachError(func(topic string, partition int32, err error) {
			log.Printf("cannot read %s-%d: %v", topic, partition, err)
		})
		for order := range fetches.RecordsAll() {
			fmt.Printf("%s ordered %s\n", order.Key, order.Value)
			// The client commits marked records in the background, and when it closes.
			client.MarkCommitRecords(order)
		}
	}
}
