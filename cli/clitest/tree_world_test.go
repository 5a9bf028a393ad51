package clitest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	urfave "github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

// treeWorld holds the clusters and files of one script in testdata/tree.
type treeWorld struct {
	t         *testing.T
	app       *urfave.App // only to look up commands and flags
	dir       string      // $DIR, with the object store
	watched   []string    // the directories in the snapshot
	clusters  [][]treeBroker
	variables map[string]string
	printed   string // the standard output of the last command
}

// treeBroker is a running broker.
type treeBroker struct {
	*servertest.Broker
	client *kgo.Client
}

func newTreeWorld(t *testing.T) *treeWorld {
	dir := t.TempDir()
	return &treeWorld{
		t: t, app: testApp(), dir: dir, watched: []string{dir},
		variables: map[string]string{"DIR": dir, "OUT": t.TempDir()}, // $OUT is for output files, and is not watched.
	}
}

func (w *treeWorld) hasFlag(line, name string) bool {
	return base.FindFlag(commandOf(w.t, w.app, line).Flags, name) != nil
}

// expand splits a line into words, and replaces variables. A path with * stands for its first match.
func (w *treeWorld) expand(line string) (words []string) {
	for word := range strings.FieldsSeq(line) {
		word = os.Expand(word, func(name string) string { return w.variables[name] })
		if matches, _ := filepath.Glob(word); filepath.IsAbs(word) && len(matches) > 0 {
			word = matches[0]
		}
		words = append(words, word)
	}
	return words
}

// run runs a command, by default against the first cluster.
func (w *treeWorld) run(line, input string, terminal bool) (code int, stdout, stderr string) {
	named := slices.ContainsFunc(strings.Fields(line), func(word string) bool {
		return word == "--brokers" || word == "--http" || word == "--local" || word == "--print"
	})
	if w.hasFlag(line, "brokers") && !named {
		line += " --brokers $A"
	}
	var in, out, errOut fakeTerminal
	in.WriteString(input)
	streams := []io.ReadWriter{&in.Buffer, &out.Buffer, &errOut.Buffer}
	if terminal {
		streams = []io.ReadWriter{&in, &out, &errOut}
	}
	ctx, cancel := context.WithTimeout(w.t.Context(), testkit.Timeout)
	defer cancel()
	code = cli.Run(ctx, w.expand("balsa "+line), streams[0], streams[1], streams[2])
	w.printed = out.String()
	return code, w.printed, errOut.String()
}

// prepare runs a step that only sets the scene.
func (w *treeWorld) prepare(step treeStep) {
	t, args := w.t, w.expand(step.line)
	switch step.verb {
	case "setup": // COMMAND
		w.expect(step, false)
	case "await": // COMMAND < PATTERN of its output. A script awaits each effect that outlasts a command.
		testkit.UntilOK(t, step.line, func() error {
			code, stdout, stderr := w.run(step.line, "", false)
			if code != step.code || !regexp.MustCompile(step.input).MatchString(squeezed(stdout)) {
				return fmt.Errorf("exit code %d, want %d and %q\n%s%s", code, step.code, step.input, stdout, stderr)
			}
			return nil
		})
	case "capture": // VARIABLE FIELD of the JSON object that the last command has printed
		var object map[string]any
		testkit.Must(t, json.Unmarshal([]byte(w.printed), &object))
		w.variables[args[0]] = fmt.Sprint(object[args[1]])
	case "address": // VARIABLE for a free address, whose parts are VARIABLE_HOST and VARIABLE_PORT
		w.variables[args[0]] = loopback.Fixed(t)
		w.variables[args[0]+"_HOST"], w.variables[args[0]+"_PORT"], _ = net.SplitHostPort(w.variables[args[0]])
	case "settle":
		testkit.Until(t, "all moves and recoveries have ended", w.settled)
	case "start": // NAME SIZE SETTING=VALUE...
		w.start(args[0], args[1], args[2:])
	case "stop": // NAME of the first cluster, whose last running broker stops
		last := len(w.clusters[0]) - 1
		w.clusters[0][last].Stop()
		w.clusters[0] = w.clusters[0][:last]
	case "watch": // DIRECTORY
		w.watched = append(w.watched, args[0])
	case "write": // FILE < CONTENT
		testkit.Must(t, os.MkdirAll(filepath.Dir(args[0]), 0o700))
		testkit.Must(t, os.WriteFile(args[0], []byte(step.input), 0o600))
		makeOld(t, args[0])
	case "damage": // DIRECTORY < TEXT
		testkit.Must(t, damageText(args[0], []byte(step.input)))
	case "remove": // PATH
		testkit.Must(t, os.RemoveAll(args[0]))
	case "connect": // CLIENT-ID
		w.variables["CLIENT"] = kafkaSocket(t, w.variables["A"], args[0]).LocalAddr().String()
	case "join": // GROUP INSTANCE-ID
		w.joinGroup(args[0], args[1])
	case "begin": // TRANSACTIONAL-ID TOPIC
		w.beginTransaction(args[0], args[1])
	case "respond": // QUEUE
		w.respond(args[0])
	case "disable": // FEATURE
		update := []meta.FeatureUpdate{{Name: args[0], Type: meta.SafeDowngrade}}
		testkit.Must(t, w.clusters[0][0].Services().Node.Admin.UpdateFeatures(t.Context(), update, false))
	default:
		t.Fatalf("unknown verb %q", step.verb)
	}
}

// damageText overwrites a text in all files below dir.
func damageText(dir string, text []byte) error {
	return filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		if err != nil || !bytes.Contains(content, text) {
			return err
		}
		return os.WriteFile(path, bytes.ReplaceAll(content, text, make([]byte, len(text))), 0o600)
	})
}

func (w *treeWorld) settled() bool {
	for topic := range w.clusters[0][0].Services().Node.Image().Topics() {
		for _, p := range topic.Partitions {
			if p.Reassign != nil || p.Recovery != nil || len(p.Removing) > 0 {
				return false
			}
		}
	}
	return true
}

// start starts a cluster. For the name A, it sets $A, $A_ID, $A_HTTP and $A_DATA, with a directory for each broker.
func (w *treeWorld) start(name, size string, settings []string) {
	n, err := strconv.Atoi(size)
	testkit.Must(w.t, err)
	data := w.t.TempDir()
	var brokers []treeBroker
	for _, b := range servertest.StartCluster(w.t, n, func(id int) map[string]string {
		static := map[string]string{
			"log.dirs": filepath.Join(data, strconv.Itoa(id)), "balsa.http.listen": loopback.Any(w.t),
			"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1",
			"group.initial.rebalance.delay.ms": "0", "auto.leader.rebalance.enable": "false",
			"balsa.mirror.dir": "", "balsa.log.level": "error",
		}
		for _, setting := range settings {
			key, value, _ := strings.Cut(setting, "=")
			static[key] = filepath.ToSlash(value)
		}
		return static
	}) {
		brokers = append(brokers, treeBroker{b, commands{w.t, b.Address}.client()})
	}
	w.clusters = append(w.clusters, brokers)
	w.variables[name] = brokers[0].Address
	w.variables[name+"_HTTP"] = brokers[0].HTTPAddress()
	w.variables[name+"_DATA"] = data
	w.variables[name+"_ID"] = brokers[0].Services().Node.Image().ClusterID
}

// joinGroup adds a static member that does not rejoin after its removal.
func (w *treeWorld) joinGroup(group, instance string) {
	req := &kmsg.JoinGroupRequest{
		Group: group, InstanceID: &instance, SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000,
		ProtocolType: "test", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "test"}},
	}
	resp, err := req.RequestWith(w.t.Context(), w.clusters[0][0].client)
	testkit.Must(w.t, err)
	testkit.Must(w.t, kerr.ErrorForCode(resp.ErrorCode))
}

// beginTransaction leaves a transaction open, and sets $PRODUCER.
func (w *treeWorld) beginTransaction(id, topic string) {
	producer := commands{w.t, w.variables["A"]}.client(kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute))
	testkit.Must(w.t, producer.BeginTransaction())
	record := &kgo.Record{Topic: topic}
	testkit.Must(w.t, producer.ProduceSync(w.t.Context(), record).FirstErr())
	w.variables["PRODUCER"] = strconv.FormatInt(record.ProducerID, 10)
}

// respond answers the requests in a queue. It acknowledges none, so that the queue does not change after the reply.
func (w *treeWorld) respond(queue string) {
	conn, err := amqp.Dial("amqp://guest:guest@" + w.variables["A"] + "/")
	testkit.Must(w.t, err)
	w.t.Cleanup(func() { conn.Close() })
	channel, err := conn.Channel()
	testkit.Must(w.t, err)
	requests, err := channel.Consume(queue, "", false, false, false, false, nil)
	testkit.Must(w.t, err)
	go func() {
		for r := range requests {
			channel.Publish("", r.ReplyTo, false, false, amqp.Publishing{CorrelationId: r.CorrelationId, Body: r.Body})
		}
	}()
}
