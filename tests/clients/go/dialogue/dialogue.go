// Package dialogue reads the commands that tests/transactions/story.rs describes, and prints their answers.
package dialogue

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
)

// Partitions is the number of partitions of the topic "out".
const Partitions int32 = 3

// Transactor performs the commands with one client library.
type Transactor interface {
	Init() error
	Begin() error
	End(commit bool) error
	Send(value string) error
	Copy(count int) error
	Read(last string) ([]string, error)
}

// Serve runs until the standard input ends. fenced is the library's error for a fenced producer.
func Serve(transactor Transactor, fenced error) {
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		answer, err := run(transactor, input.Text())
		if errors.Is(err, fenced) {
			answer = "fenced"
		} else if err != nil {
			answer = err.Error()
		}
		fmt.Println("answer", answer)
	}
}

func run(transactor Transactor, line string) (string, error) {
	switch command, argument, _ := strings.Cut(line, " "); command {
	case "init":
		return "ok", transactor.Init()
	case "begin":
		return "ok", transactor.Begin()
	case "commit", "abort":
		return "ok", transactor.End(command == "commit")
	case "send":
		return "ok", transactor.Send(argument)
	case "copy":
		count, err := strconv.Atoi(argument)
		if err != nil {
			return "", err
		}
		return "ok", transactor.Copy(count)
	case "read":
		values, err := transactor.Read(argument)
		return strings.Join(values, " "), err
	default:
		return "", fmt.Errorf("unknown command %s", command)
	}
}
