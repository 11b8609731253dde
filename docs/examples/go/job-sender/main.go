// Job-sender sends a job for later. The arguments are the job and its delay in milliseconds.
package main

import (
	"cmp"
	"context"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	servers := cmp.Or(os.Getenv("BOOTSTRAP_SERVERS"), "127.0.0.1:9092")
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(servers, ",")...))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	job, delayMs := os.Args[1], os.Args[2]
	record := &kgo.Record{Topic: "jobs.later", Value: []byte(job)}
	record.Headers = []kgo.RecordHeader{{Key: "highwater.deliver.after", Value: []byte(delayMs)}}
	if err := client.ProduceSync(context.Background(), record).FirstErr(); err != nil {
		log.Fatalf("the job may not be stored: %v", err)
	}
}
