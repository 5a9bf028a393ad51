//go:build benchmarks

package interfaces

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/integration/peers"
)

// command returns a way that runs a program. The argument $ITEMS stands for all items, and a command line with $ITEM
// runs once for each item. The function returns the program with its connection flags.
func command(name, line string, program func(j *job) []string) way {
	w := way{name: name + " " + line}
	if strings.Contains(strings.ReplaceAll(line, "$ITEMS", ""), "$ITEM") {
		w.pace = ProcessEach
		w.sample = processSample
	}
	w.run = func(ctx context.Context, j *job) error {
		return j.repeat(w.pace == ProcessEach, func(i int) error {
			args := program(j)
			for field := range strings.FieldsSeq(line) {
				if field == "$ITEMS" {
					args = append(args, j.items()...)
				} else {
					args = append(args, j.expand(field, i))
				}
			}
			return j.execute(ctx, args)
		})
	}
	return w
}

func (j *job) execute(ctx context.Context, args []string) error {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdin = bytes.NewReader(j.input)
	cmd.Stdout = &j.out
	cmd.Stderr = &stderr

	// The user's profile and variables must not direct a command to another cluster.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "BALSA_") })
	cmd.Env = append(cmd.Env, "BALSA_BROKERS="+j.broker().KafkaAddr)
	if j.closed {
		cmd.Env = append(cmd.Env, "BALSA_CLIENT_CONFIG="+j.secureFile("client.properties"))
	}
	if j.file != nil {
		cmd.Stdout = j.file
	}
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%w: %.400s", err, stderr.Bytes())
	}
	return nil
}

// toFile makes a command write to a file. Otherwise its output is a pipe, for whose reader some commands wait.
func (w way) toFile() way {
	run := w.run
	w.name += " > file"
	w.run = func(ctx context.Context, j *job) (err error) {
		if j.file, err = os.CreateTemp("", "balsa-output-"); err != nil {
			return err
		}
		file := j.file
		err = run(ctx, j)
		j.file = nil

		written, readErr := os.ReadFile(file.Name())
		j.out.Write(written)
		return errors.Join(err, readErr, file.Close(), os.Remove(file.Name()))
	}
	return w
}

func (s *site) secureFile(name string) string { return filepath.Join(s.SecureDir(), name) }

// secureFlags returns the flags in a closed cluster, and nothing in an open one.
func (s *site) secureFlags(flags ...string) []string {
	if !s.closed {
		return nil
	}
	return flags
}

func balsa(line string) way {
	return command("balsa", line, func(j *job) []string { return []string{j.Binary()} })
}

func kcat(line string) way {
	w := command("kcat", line, func(j *job) []string {
		login := j.secureFlags("-F", j.secureFile("client-librdkafka.conf"))
		return slices.Concat([]string{"kcat", "-q"}, login, []string{"-b", j.broker().KafkaAddr})
	})
	w.tool = "kcat"
	return w
}

// amqpTool runs a program of rabbitmq-c's amqp-tools.
func amqpTool(name, line string) way {
	w := command(name, line, func(j *job) []string {
		_, port, _ := net.SplitHostPort(j.broker().KafkaAddr)
		broker := url.URL{Scheme: "amqp", User: url.UserPassword(j.user, j.password), Host: "localhost:" + port}
		if j.closed {
			broker.Scheme = "amqps"
		}
		return append([]string{name, "--url=" + broker.String()}, j.secureFlags("--cacert="+j.secureFile("ca.crt"))...)
	})
	w.tool = name
	return w
}

// kafkaTool runs the class behind one of Kafka's scripts, such as TopicCommand for kafka-topics.sh.
func kafkaTool(class, line string) way {
	w := command("java "+class, line, func(j *job) []string {
		args := []string{
			"java", "-cp", j.classPath, "org.apache.kafka.tools." + class, "--bootstrap-server", j.broker().KafkaAddr,
		}
		return append(args, j.secureFlags("--command-config", j.secureFile("client.properties"))...)
	})
	w.tool = "java"
	return w.after(func(ctx context.Context, j *job) (err error) {
		if j.classPath == "" {
			j.classPath, err = peers.InstallKafka(ctx, peers.KafkaVersion)
		}
		return err
	})
}
