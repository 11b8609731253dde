// Starts many franz-go members of one share group. Each takes one record, prints its value, and accepts it only when
// all members hold one. Arguments: bootstrap address, group, topic and the number of members.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	count, err := strconv.Atoi(os.Args[4])
	check(err)
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	var holding, members sync.WaitGroup
	holding.Add(count)
	for range count {
		members.Go(func() { work(ctx, &holding) })
	}
	members.Wait()
}

// oneRecord stops a member's fetch loop at its first record, until all members hold one. Even in its strict mode,
// franz-go may fetch again before a poll has returned. That member would take another one's record. The wait must lie
// between two fetches, because franz-go gives up its session if a fetch is five seconds late.
type oneRecord struct {
	first   sync.Once
	holding *sync.WaitGroup
}

func (member *oneRecord) OnFetchRecordBuffered(*kgo.Record) {
	member.first.Do(member.holding.Done)
	member.holding.Wait()
}

func work(ctx context.Context, holding *sync.WaitGroup) {
	member := &oneRecord{holding: holding}
	client, err := kgo.NewClient(kgo.SeedBrokers(os.Args[1]), kgo.ShareGroup(os.Args[2]), kgo.ConsumeTopics(os.Args[3]),
		kgo.ShareMaxRecords(1), kgo.ShareMaxRecordsStrict(), kgo.WithHooks(member),
		// An idle connection would be closed, which releases the record.
		kgo.ConnIdleTimeout(10*time.Minute), kgo.RequestTimeoutOverhead(2*time.Minute),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { check(results.Error()) }))
	check(err)
	defer client.Close()
	var records []*kgo.Record
	for len(records) == 0 {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		records = fetches.Records()
	}
	for _, record := range records {
		fmt.Printf("%s:%d\n", record.Value, record.DeliveryCount())
	}
	client.MarkAcks(kgo.AckAccept, records...)
	check(client.FlushAcks(ctx))
}
