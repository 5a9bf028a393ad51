package kafkatools

import (
	"bufio"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// mainClasses has the class below org.apache.kafka.tools that each of Kafka's scripts runs.
var mainClasses = map[string]string{
	"kafka-acls":             "AclCommand",
	"kafka-configs":          "ConfigCommand",
	"kafka-console-consumer": "consumer.ConsoleConsumer",
	"kafka-console-producer": "ConsoleProducer",
	"kafka-consumer-groups":  "consumer.group.ConsumerGroupCommand",
	"kafka-delete-records":   "DeleteRecordsCommand",
	"kafka-get-offsets":      "GetOffsetShell",
	"kafka-groups":           "GroupsCommand",
	"kafka-log-dirs":         "LogDirsCommand",
	"kafka-topics":           "TopicCommand",
	"kafka-transactions":     "TransactionsCommand",
}

// shell runs Kafka's tools in testdata/Tools.java, one at a time. A command is the name of a script followed by its
// arguments, and can end with " < " and the lines of its input, separated by commas.
type shell struct {
	t          *testing.T
	in         io.Writer
	out        *bufio.Scanner
	connection []string // the first arguments of every tool
}

func startShell(t *testing.T, address string) shell {
	cmd := java(t, installTools(t), "error", "testdata/Tools.java")
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	testkit.Must(t, err)
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // The end of the test's context kills the process.
	return shell{t, in, bufio.NewScanner(out), []string{"--bootstrap-server", address}}
}

// as returns a shell whose tools log in with SCRAM.
func (s shell) as(user, password string) shell {
	file := writeLines(s.t, "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=SCRAM-SHA-512",
		"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required "+
			fmt.Sprintf("username=%q password=%q;", user, password))
	s.connection = slices.Concat(s.connection[:2], []string{"--command-config", file})
	return s
}

// run returns the output of a command, without empty lines and with single spaces between its columns.
func (s shell) run(command string) (output string, succeeded bool) {
	s.t.Helper()
	command, input, _ := strings.Cut(command, " < ")
	words := strings.Fields(command)
	class := "org.apache.kafka.tools." + mainClasses[words[0]]
	_, err := fmt.Fprintln(s.in, strings.Join(slices.Concat([]string{class, input}, s.connection, words[1:]), "\t"))
	testkit.Must(s.t, err)

	var lines []string
	for s.out.Scan() {
		line := strings.Join(strings.Fields(s.out.Text()), " ")
		if status, ok := strings.CutPrefix(line, "END "); ok {
			return strings.Join(lines, "\n"), status == "0"
		}
		if line != "" {
			lines = append(lines, line)
		}
	}
	s.t.Fatalf("%s: the JVM has ended after printing:\n%s", command, strings.Join(lines, "\n"))
	return "", false
}

// check returns an error unless a command succeeds and its output matches each regular expression. No output may have
// an exception, which some tools report with the status 0, or a name as it is stored for a team.
func (s shell) check(command string, patterns ...string) error {
	s.t.Helper()
	output, succeeded := s.run(command)
	if !succeeded || strings.Contains(output, "Exception") || strings.Contains(output, "@") {
		return fmt.Errorf("%s has failed, or has printed a qualified name:\n%s", command, output)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(output) {
			return fmt.Errorf("%s printed\n%s\nwant a match of %q", command, output, pattern)
		}
	}
	return nil
}

func (s shell) want(command string, patterns ...string) {
	s.t.Helper()
	if err := s.check(command, patterns...); err != nil {
		s.t.Error(err)
	}
}

// refused checks that a command reports an error that matches a regular expression.
func (s shell) refused(command, pattern string) {
	s.t.Helper()
	if output, _ := s.run(command); !regexp.MustCompile(pattern).MatchString(output) {
		s.t.Errorf("%s printed\n%s\nwant an error that matches %q", command, output, pattern)
	}
}
