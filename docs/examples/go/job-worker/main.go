// Job-worker runs one job at a time, and renews its lock meanwhile.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The client reports a refused acknowledgement only to its callback.
var lostLock atomic.Bool

func main() {
	servers := cmp.Or(os.Getenv("BOOTSTRAP_SERVERS"), "127.0.0.1:9092")
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(servers, ",")...),
		kgo.MetadataMinAge(250*time.Millisecond),
		kgo.ConsumeTopics("jobs"),
		kgo.ShareGroup("workers"),
		kgo.ShareMaxRecords(1),
		kgo.ShareMaxRecordsStrict(),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if err := results.Error(); err != nil {
				log.Printf("lost the lock of a job: %v", err)
				lostLock.Store(true)
			}
		}),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	// Ctrl-C waits until the running job is acknowledged.
	running, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	for running.Err() == nil {
		fetches := client.PollRecords(running, 1)
		if err := fetches.Err(); err != nil && running.Err() == nil {
			log.Printf("cannot fetch jobs: %v", err)
		}
		for job := range fetches.RecordsAll() {
			// The next poll would accept a job that has no outcome.
			acknowledge(client, job, run(client, job))
		}
	}
}

func run(client *kgo.Client, job *kgo.Record) kgo.AckStatus {
	// The lock may have expired while the job waited in the client's buffer.
	if !acknowledge(client, job, kgo.AckRenew) {
		return kgo.AckRelease
	}
	renewals := time.Tick(min(max(time.Until(job.AcquisitionDeadline())/3, time.Second/2), 10*time.Second))
	outcome := make(chan error)
	go func() { outcome <- work(job) }()
	for {
		select {
		case <-renewals:
			if !acknowledge(client, job, kgo.AckRenew) {
				renewals = nil
			}
		case err := <-outcome:
			if err != nil {
				log.Printf("failed %s: %v", job.Value, err)
				return kgo.AckRelease
			}
			return kgo.AckAccept
		}
	}
}

func acknowledge(client *kgo.Client, job *kgo.Record, status kgo.AckStatus) bool {
	lostLock.Store(false)
	job.Ack(status)
	return client.FlushAcks(context.Background()) == nil && !lostLock.Load()
}

// work stands for your code. The job "resize 2500" takes 2500 ms.
func work(job *kgo.Record) error {
	fmt.Printf("%d started %s\n", time.Now().UnixMilli(), job.Value)
	_, milliseconds, _ := strings.Cut(string(job.Value), " ")
	duration, err := time.ParseDuration(milliseconds + "ms")
	if err != nil {
		return err
	}
	time.Sleep(duration)
	fmt.Printf("%d finished %s\n", time.Now().UnixMilli(), job.Value)
	return nil
}
