package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// cluster is a `highwater dev` in a temporary directory. It ends with this program, even after a kill.
type cluster struct {
	binary     string
	process    *exec.Cmd
	Dir, Admin string
	Registry   string `json:"schema_registry"`
	Nodes      []struct {
		KafkaPort int `json:"kafka_port"`
	}
}

func startCluster(binary string, nodes int) *cluster {
	c := &cluster{binary: binary}
	c.process = c.command("dev", "--temporary", "--parent", os.Getpid(), "--nodes", nodes, "--port", *port, "-o", "json")
	var messages strings.Builder
	c.process.Stderr = &messages
	output := must(c.process.StdoutPipe())
	check(c.process.Start())
	if err := json.NewDecoder(output).Decode(c); err != nil {
		log.Fatalf("cannot start a cluster: %v, %v\n%s", err, c.process.Wait(), &messages)
	}
	// The cluster lists the URLs of all nodes.
	c.Registry, _, _ = strings.Cut(c.Registry, ",")
	return c
}

func (c *cluster) stop() {
	check(c.process.Process.Signal(syscall.SIGTERM))
	check(c.process.Wait())
}

func (c *cluster) command(arguments ...any) *exec.Cmd {
	command := exec.Command(c.binary)
	for _, argument := range arguments {
		command.Args = append(command.Args, fmt.Sprint(argument))
	}
	// Variables such as HIGHWATER_PROFILE would point the command at another cluster.
	command.Env = slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "HIGHWATER_") })
	command.Env = append(command.Env, "TMPDIR="+must(filepath.Abs(*directory)))
	return command
}

func (c *cluster) run(arguments ...any) []byte {
	command := c.command(arguments...)
	var messages strings.Builder
	command.Stderr = &messages
	output, err := command.Output()
	if err != nil {
		log.Fatalf("%v failed: %v\n%s", command, err, &messages)
	}
	return output
}

// restart stops the only node cleanly, and starts it again. It returns the milliseconds from the start until ready.
func (c *cluster) restart() (milliseconds float64) {
	pid := c.pid(1)
	check(syscall.Kill(pid, syscall.SIGTERM))
	waitUntil("the node ends", func() bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		return err != nil || strings.Contains(string(stat), ") Z ")
	})
	began := time.Now()
	// `dev start` waits too, but it probes too rarely for a measurement.
	parallel(2, func(worker int) {
		if worker == 0 {
			c.run("dev", "start", 1, "--dir", c.Dir)
			return
		}
		waitUntil("the node is ready", func() bool {
			response, err := client.Get("http://" + c.Admin + "/readyz")
			return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
		})
		milliseconds = time.Since(began).Seconds() * 1000
	})
	return milliseconds
}

func (c *cluster) pid(node int) int {
	text := must(os.ReadFile(fmt.Sprintf("%s/node-%d/pid", c.Dir, node)))
	return must(strconv.Atoi(strings.TrimSpace(string(text))))
}

// cpuSeconds returns the user and system time of all nodes. Linux reports both in hundredths of a second.
func (c *cluster) cpuSeconds() (total float64) {
	for index := range c.Nodes {
		stat := fmt.Sprintf("/proc/%d/stat", c.pid(index+1))
		total += (numberAfter(stat, ") ", 11) + numberAfter(stat, ") ", 12)) / 100
	}
	return total
}

// memoryMB returns the resident memory of the first node.
func (c *cluster) memoryMB() float64 {
	return numberAfter(fmt.Sprintf("/proc/%d/status", c.pid(1)), "VmRSS:", 0) * 1024 / 1e6
}

func numberAfter(path, marker string, field int) float64 {
	_, rest, found := strings.Cut(string(must(os.ReadFile(path))), marker)
	if !found {
		log.Fatalf("%s lacks %q; has the node ended?", path, marker)
	}
	return must(strconv.ParseFloat(strings.Fields(rest)[field], 64))
}

// warmMemory fills free memory with clean pages of a sparse file, like MemoryWarmer in comparison/machine.py.
func warmMemory(sparse *os.File) {
	const stepBytes, freeKiBMax, progressKiBMin = 128 << 20, 400 << 10, 16 << 10
	freeKiB := func() float64 { return numberAfter("/proc/meminfo", "MemFree:", 0) }
	for free := freeKiB(); free > freeKiBMax; free = freeKiB() {
		check(sparse.Truncate(must(sparse.Seek(0, io.SeekCurrent)) + stepBytes))
		must(io.CopyN(io.Discard, sparse, stepBytes))
		if freeKiB() > free-progressKiBMin {
			return
		}
	}
}
