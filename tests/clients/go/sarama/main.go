// Runs transactions with sarama. tests/transactions/story.rs describes the arguments and the commands.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"highwater.test/clients/dialogue"
)

type transactor struct {
	brokers  []string
	name     string
	config   *sarama.Config
	producer sarama.SyncProducer
}

func main() {
	sarama.Logger = log.New(os.Stderr, "", log.Lmicroseconds)
	config := sarama.NewConfig()
	config.Net.MaxOpenRequests = 1
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.Transaction.ID = os.Args[2]
	// The default numbers of attempts are too small for a failover on a busy machine.
	config.Producer.Retry.Max = 100
	config.Producer.Transaction.Retry.Max = 300
	config.Metadata.Retry.Max = 100
	config.Consumer.Group.Rebalance.Retry.Max = 100
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.MaxWaitTime = 100 * time.Millisecond
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Offsets.AutoCommit.Enable = false
	brokers := strings.Split(os.Args[1], ",")
	dialogue.Serve(&transactor{brokers: brokers, name: os.Args[2], config: config}, sarama.ErrProducerFenced)
}

func (t *transactor) Init() (err error) {
	t.producer, err = sarama.NewSyncProducer(t.brokers, t.config)
	return err
}

func (t *transactor) Begin() error {
	return t.producer.BeginTxn()
}

func (t *transactor) End(commit bool) error {
	if commit {
		return t.producer.CommitTxn()
	}
	return t.producer.AbortTxn()
}

func (t *transactor) Send(value string) error {
	for partition := range dialogue.Partitions {
		message := &sarama.ProducerMessage{Topic: "out", Partition: partition, Value: sarama.StringEncoder(value)}
		if _, _, err := t.producer.SendMessage(message); err != nil {
			return err
		}
	}
	return nil
}

func (t *transactor) Copy(count int) error {
	group, err := sarama.NewConsumerGroup(t.brokers, t.name, t.config)
	if err != nil {
		return err
	}
	defer group.Close()
	handler := &copier{transactor: t, remaining: count}
	for err == nil && handler.err == nil && handler.remaining > 0 {
		err = group.Consume(context.Background(), []string{"in"}, handler)
	}
	return errors.Join(err, handler.err)
}

// copier ends the group's session when it has copied enough records.
type copier struct {
	*transactor
	remaining int
	err       error
}

func (*copier) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*copier) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (c *copier) ConsumeClaim(_ sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		sent := c.Send(strings.ToUpper(string(message.Value)))
		c.err = errors.Join(sent, c.producer.AddMessageToTxn(message, c.name, nil))
		if c.remaining--; c.remaining == 0 || c.err != nil {
			break
		}
	}
	return c.err
}

func (t *transactor) Read(last string) (values []string, err error) {
	consumer, err := sarama.NewConsumer(t.brokers, t.config)
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	partition, err := consumer.ConsumePartition("out", 0, sarama.OffsetOldest)
	if err != nil {
		return nil, err
	}
	defer partition.Close()
	for !slices.Contains(values, last) {
		values = append(values, string((<-partition.Messages()).Value))
	}
	return values, nil
}
