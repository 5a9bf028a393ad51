package harness

import (
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Writer is a program that writes single records with a released client, and reports what the client concludes about
// each. Its last two arguments are the brokers and the topic. It exits at the end of its input.
//
//	input line:  partition, value
//	output line: partition, outcome (stored, not-stored or unknown), offset
type Writer struct {
	Name    string
	Command []string
}

//go:embed rdkafka_writer.py
var rdkafkaWriter string

// FranzWriters builds the writers that use franz-go 1.21 in dir.
func FranzWriters(dir string) ([]Writer, error) {
	module, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/balsa-broker/balsa").Output()
	if err != nil {
		return nil, fmt.Errorf("find the module: %w", err)
	}
	bin, err := filepath.Abs(filepath.Join(dir, "oldfranz"))
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-o", bin, ".")
	cmd.Dir = filepath.Join(strings.TrimSpace(string(module)), "integration", "harness", "oldfranz")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("build the writer with franz-go 1.21: %w\n%s", err, out)
	}
	return []Writer{
		{"franz-go 1.21 with a deadline", []string{bin, "deadline"}},
		{"franz-go 1.21 without retries", []string{bin, "once"}},
	}, nil
}

// LibrdkafkaWriter returns the writer that uses librdkafka, or an error that says what must be installed.
func LibrdkafkaWriter() (Writer, error) {
	const python = "/usr/bin/python3"
	if err := exec.Command(python, "-c", "import ctypes; ctypes.CDLL('librdkafka.so.1')").Run(); err != nil {
		return Writer{}, fmt.Errorf("librdkafka without retries needs python3 and librdkafka1: %w", err)
	}
	return Writer{"librdkafka without retries", []string{python, "-c", rdkafkaWriter}}, nil
}
