package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	servers := cmp.Or(os.Getenv("BOOTSTRAP_SERVERS"), "127.0.0.1:9092")
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(servers, ",")...),
		kgo.MetadataMinAge(250*time.Millisecond),
		kgo.RecordDeliveryTimeout(2*time.Minute),
		kgo.DefaultProduceTopic("orders"),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	results := client.ProduceSync(context.Background(),
		kgo.KeyStringRecord("alice", "a book"),
		kgo.KeyStringRecord("carol", "a pen"),
		kgo.KeyStringRecord("alice", "a lamp"),
	)
	for _, result := range results {
		if result.Err != nil {
			log.Fatalf("an order may not be stored: %v", result.Err)
		}
		fmt.Printf("stored in partition %d at offset %d\n", result.Record.Partition, result.Record.Offset)
	}
}
