// segmentio BOOTSTRAP TOPIC
//
// Reads a topic in a group with kafka-go, and prints "offset key" for each record. When records stop coming, it writes
// one with the key "last". It ends once it has read and committed that one.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

const (
	quietTime = 500 * time.Millisecond
	deadline  = 60 * time.Second
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	brokers, topic := strings.Split(os.Args[1], ","), os.Args[2]
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: brokers, GroupID: topic, Topic: topic, MaxWait: time.Second, JoinGroupBackoff: 100 * time.Millisecond,
	})
	writer := &kafka.Writer{
		Addr: kafka.TCP(brokers...), Topic: topic, BatchSize: 1, RequiredAcks: kafka.RequireAll, Compression: kafka.Snappy,
	}
	quiet := time.AfterFunc(deadline, func() {
		check(writer.WriteMessages(ctx, kafka.Message{Key: []byte("last"), Value: []byte("1")}))
	})
	for next := int64(0); ; {
		message, err := reader.FetchMessage(ctx)
		check(err)
		fmt.Println(message.Offset, string(message.Key))
		if message.Offset < next {
			log.Fatal("a record came again")
		}
		next = message.Offset + 1
		if string(message.Key) == "last" {
			check(reader.CommitMessages(ctx, message))
			return
		}
		quiet.Reset(quietTime)
	}
}
