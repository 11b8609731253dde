// Reads topics in a consumer group with franz-go. tests/share/workers.rs describes the arguments and the output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), kgo.ConsumerGroup("readers"), kgo.ServerSideBalancer(),
		kgo.ConsumeTopics(os.Args[2:]...), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		log.Fatal(err)
	}
	for {
		fetches := client.PollFetches(context.Background())
		if err := fetches.Err(); err != nil {
			log.Fatal(err)
		}
		for record := range fetches.RecordsAll() {
			fmt.Printf("read %s %d %s\n", record.Topic, record.Offset, record.Value)
		}
	}
}
