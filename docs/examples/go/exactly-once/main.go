// Exactly-once writes exactly one receipt for each order. Give each running copy its own INSTANCE.
package main

import (
	"cmp"
	"context"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	if err := run(); err != nil {
		// The producer cannot go on. The next start settles the transaction.
		log.Fatal(err)
	}
}

func run() error {
	servers := cmp.Or(os.Getenv("BOOTSTRAP_SERVERS"), "127.0.0.1:9092")
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(strings.Split(servers, ",")...),
		kgo.MetadataMinAge(250*time.Millisecond),
		kgo.TransactionalID("billing-"+cmp.Or(os.Getenv("INSTANCE"), "1")),
		kgo.TransactionTimeout(30*time.Second),
		kgo.DefaultProduceTopic("receipts"),
		kgo.ConsumeTopics("orders"),
		kgo.ConsumerGroup("billing"),
		kgo.ServerSideBalancer(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	)
	if err != nil {
		return err
	}
	defer session.Close()

	running, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// This fences an earlier run of this instance, and ends the transaction that it left open.
	if _, _, err := session.Client().ProducerID(running); err != nil {
		return err
	}
	for {
		fetches := session.PollRecords(running, 500)
		if running.Err() != nil {
			return nil
		}
		fetches.EachError(func(topic string, partition int32, err error) {
			log.Printf("cannot read %s-%d: %v", topic, partition, err)
		})
		if err := process(session, fetches.Records()); err != nil {
			return err
		}
	}
}

func process(session *kgo.GroupTransactSession, orders []*kgo.Record) error {
	if err := session.Begin(); err != nil {
		return err
	}
	var receipts []*kgo.Record
	for _, order := range orders {
		receipts = append(receipts, kgo.KeySliceRecord(order.Key, append([]byte("paid for "), order.Value...)))
	}
	// Ctrl-C must not interrupt a transaction, so these calls get a context that never ends.
	ctx := context.Background()
	produceErr := session.ProduceSync(ctx, receipts...).FirstErr()
	// End adds the offsets and commits. After an error or a rebalance it aborts, and rewinds the consumer.
	committed, err := session.End(ctx, kgo.TransactionEndTry(produceErr == nil))
	if err == nil && !committed {
		log.Printf("aborting: %v", cmp.Or[any](produceErr, "the group has changed"))
	}
	return err
}
