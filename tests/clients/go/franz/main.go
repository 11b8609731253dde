// Runs transactions with franz-go. tests/transactions/story.rs describes the arguments and the commands.
package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"highwater.test/clients/dialogue"
)

var ctx = context.Background()

type transactor struct {
	brokers []string
	name    string
	session *kgo.GroupTransactSession
}

func main() {
	dialogue.Serve(&transactor{brokers: strings.Split(os.Args[1], ","), name: os.Args[2]}, kerr.ProducerFenced)
}

func (t *transactor) options(more ...kgo.Opt) []kgo.Opt {
	return append(more, kgo.SeedBrokers(t.brokers...), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(100*time.Millisecond), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)))
}

func (t *transactor) Init() (err error) {
	// A static member takes the place of a killed one at once.
	t.session, err = kgo.NewGroupTransactSession(t.options(kgo.TransactionalID(t.name), kgo.ConsumerGroup(t.name),
		kgo.InstanceID(t.name), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if err == nil {
		_, _, err = t.session.Client().ProducerID(ctx)
	}
	return err
}

func (t *transactor) Begin() error {
	return t.session.Begin()
}

// End also commits the offsets of the polled records, or rewinds the consumer after an abort.
func (t *transactor) End(commit bool) error {
	committed, err := t.session.End(ctx, kgo.TransactionEndTry(commit))
	if err == nil && committed != commit {
		return errors.New("the session aborted the transaction")
	}
	return err
}

func (t *transactor) Send(value string) error {
	var records []*kgo.Record
	for partition := range dialogue.Partitions {
		records = append(records, &kgo.Record{Topic: "out", Partition: partition, Value: []byte(value)})
	}
	return t.session.ProduceSync(ctx, records...).FirstErr()
}

func (t *transactor) Copy(count int) error {
	t.session.Client().AddConsumeTopics("in")
	for count > 0 {
		fetches := t.session.PollRecords(ctx, count)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, record := range fetches.Records() {
			if err := t.Send(strings.ToUpper(string(record.Value))); err != nil {
				return err
			}
			count--
		}
	}
	return nil
}

func (t *transactor) Read(last string) (values []string, err error) {
	start := map[string]map[int32]kgo.Offset{"out": {0: kgo.NewOffset().AtStart()}}
	client, err := kgo.NewClient(t.options(kgo.ConsumePartitions(start))...)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	for err == nil && !slices.Contains(values, last) {
		fetches := client.PollFetches(ctx)
		fetches.EachRecord(func(record *kgo.Record) { values = append(values, string(record.Value)) })
		err = fetches.Err()
	}
	return values, err
}
