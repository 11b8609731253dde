package orders

import (
	"encoding/json"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"
)

// cluster is a temporary Highwater cluster, as `highwater dev` describes it.
type cluster struct {
	Bootstrap string `json:"bootstrap"`
	Admin     string `json:"admin"`
	Dir       string `json:"dir"`
}

// startCluster starts nodes on free ports, and waits until they are ready. They end with the test.
func startCluster(t *testing.T, nodes int) cluster {
	t.Helper()
	dev := exec.Command("highwater", "dev", "--nodes", strconv.Itoa(nodes), "--port", "0", "--temporary",
		"--parent", strconv.Itoa(os.Getpid()), "--output", "json")
	dev.Stderr = os.Stderr
	stdout, err := dev.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := dev.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		dev.Process.Signal(syscall.SIGTERM)
		dev.Wait()
	})
	var started cluster
	if err := json.NewDecoder(stdout).Decode(&started); err != nil {
		t.Fatalf("highwater dev did not start; its standard error says why: %v", err)
	}
	return started
}

// highwater runs a command, and fails the test if the command fails.
func highwater(t *testing.T, arguments ...string) {
	t.Helper()
	if output, err := exec.Command("highwater", arguments...).CombinedOutput(); err != nil {
		t.Fatalf("highwater %v: %v\n%s", arguments, err, output)
	}
}
