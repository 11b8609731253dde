package main

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	topic         = "orders"
	replicas      = 3
	partitions    = 6
	inFlight      = 2 // Requests on each partition's connection.
	batchRecords  = 512
	warmUpShare   = 0.2 // Of a run's time and bytes.
	invalidRecord = 87  // Kafka's error code.
)

func produce() {
	type variant struct {
		name, binary, validation string
		speeds, costs            []float64
	}
	variants := []variant{
		{name: "off", binary: *highwater},
		{name: "id", binary: *highwater, validation: "id"},
		{name: "full", binary: *highwater, validation: "full"},
	}
	if *before != "" {
		variants = append(variants, variant{name: "off, older binary", binary: *before})
	}
	sparse := must(os.CreateTemp(*directory, "sparse"))
	defer sparse.Close()
	check(os.Remove(sparse.Name()))
	inTurn(len(variants), func(index int) {
		// The deletion of the previous cluster must not reach the disk during this run.
		syscall.Sync()
		if !*noWarmMemory {
			warmMemory(sparse)
		}
		v := &variants[index]
		speed, cost := produceOnce(v.binary, v.validation)
		v.speeds, v.costs = append(v.speeds, speed), append(v.costs, cost)
		log.Printf("produce: %s, %.0f MB/s, %.2f CPU s/GB", v.name, speed, cost)
	})
	row("produce", "MB/s", "÷ off", "brokers' CPU s/GB", "÷ off")
	for _, v := range variants {
		row(v.name, spread(v.speeds, 0), fmt.Sprintf("%.2f", median(v.speeds)/median(variants[0].speeds)),
			spread(v.costs, 2), fmt.Sprintf("%.2f", median(v.costs)/median(variants[0].costs)))
	}
}

// produceOnce measures on a new cluster, and returns the MB/s and the CPU seconds per GB of values.
// An empty validation leaves the topic's config at its default, because an older binary does not know it.
func produceOnce(program, validation string) (speed, cost float64) {
	c := startCluster(program, replicas)
	defer c.stop()
	id := 1
	create := []any{"topic", "create", topic, "--admin", c.Admin,
		"--partitions", partitions, "--replication-factor", replicas, "--config", "min.insync.replicas=2"}
	if validation != "" {
		id = register(c.Registry, topic+"-value", orderSchema)
		create = append(create, "--config", "highwater.value.schema.validation="+validation)
	}
	c.run(create...)
	var described struct {
		Partitions []struct {
			Leader  int
			Offsets *struct {
				ToldByLeader bool `json:"told_by_leader"`
			}
		}
	}
	waitUntil("all partitions have a leader", func() bool {
		check(json.Unmarshal(c.run("topic", "describe", topic, "--admin", c.Admin, "-o", "json"), &described))
		for _, partition := range described.Partitions {
			if partition.Offsets == nil || !partition.Offsets.ToldByLeader {
				return false
			}
		}
		return true
	})

	var values, requests [][]byte
	for number := range batchRecords {
		values = append(values, order(id, number))
	}
	// Each validation must refuse its misfit. Otherwise a config without effect would look like a free check.
	misfit := map[string][]byte{"id": order(id+1, 0), "full": values[0][:valueBytes-1]}[validation]
	var leaders []net.Conn
	for index, partition := range described.Partitions {
		leader := must(net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", c.Nodes[partition.Leader-1].KafkaPort)))
		defer leader.Close()
		leaders, requests = append(leaders, leader), append(requests, produceRequest(index, values))
		check(leader.SetDeadline(deadline(1 + warmUpShare).Add(2 * time.Minute)))
		if misfit != nil {
			must(leader.Write(produceRequest(index, [][]byte{misfit})))
			expectResponse(leader, invalidRecord)
		}
	}
	send(leaders, requests, warmUpShare)
	cpuBefore := c.cpuSeconds()
	bytes, elapsed := send(leaders, requests, 1)
	return bytes / 1e6 / elapsed, (c.cpuSeconds() - cpuBefore) / (bytes / 1e9)
}

// send repeats each partition's request for this share of a run, and returns the acknowledged bytes of values.
func send(leaders []net.Conn, requests [][]byte, share float64) (bytes, elapsed float64) {
	end, bytesMax := deadline(share), int64(*diskGB*1e9/replicas*share/(1+warmUpShare))
	var sent atomic.Int64
	elapsed = parallel(len(leaders), func(partition int) {
		pending := 0
		for time.Now().Before(end) && sent.Load() < bytesMax {
			sent.Add(batchRecords * valueBytes)
			must(leaders[partition].Write(requests[partition]))
			if pending++; pending == inFlight {
				expectResponse(leaders[partition], 0)
				pending--
			}
		}
		for range pending {
			expectResponse(leaders[partition], 0)
		}
	})
	return float64(sent.Load()), elapsed
}

// expectResponse reads a Produce response for one partition, and ends the program unless it has this error code.
func expectResponse(leader net.Conn, expected uint16) {
	var size uint32
	check(binary.Read(leader, binary.BigEndian, &size))
	response := make([]byte, size)
	must(io.ReadFull(leader, response))
	// The code follows the correlation id, the topic count, the topic, the partition count and the partition.
	if code := binary.BigEndian.Uint16(response[4+4+2+len(topic)+4+4:]); code != expected {
		log.Fatalf("a Produce response has the error code %d instead of %d: %q", code, expected, response)
	}
}
