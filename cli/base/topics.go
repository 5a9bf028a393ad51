package base

import (
	"context"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cluster/operations"
	"github.com/balsa-broker/balsa/internal/pattern"
)

// TopicSelector holds the topics of a command line: names, patterns with * and ?, or regular expressions. A pattern
// never matches an internal topic.
type TopicSelector struct {
	given    []string
	patterns []func(name string) bool // parallel to given; nil for a plain name
}

// NewTopicSelector reads arguments. With regex, each is a regular expression that must match a whole name.
func NewTopicSelector(args []string, regex bool) (*TopicSelector, error) {
	n := &TopicSelector{given: args, patterns: make([]func(string) bool, len(args))}
	for i, a := range args {
		var re *regexp.Regexp
		var err error
		switch {
		case regex:
			re, err = pattern.Compile(a)
			if err == nil {
				n.patterns[i] = re.MatchString
			}
		case strings.ContainsAny(a, "*?["):
			_, err = path.Match(a, "")
			n.patterns[i] = func(name string) bool { ok, _ := path.Match(a, name); return ok }
		}
		if err != nil {
			return nil, Usagef("%q is not a valid topic pattern: %v", a, err)
		}
	}
	return n, nil
}

func (n *TopicSelector) HasPatterns() bool {
	return slices.ContainsFunc(n.patterns, func(p func(string) bool) bool { return p != nil })
}

// Resolve returns the names of the topics, sorted if there is a pattern. A pattern that matches no topic is an error,
// which is returned together with the other topics.
func (n *TopicSelector) Resolve(ctx context.Context, cl *kgo.Client) ([]string, error) {
	if !n.HasPatterns() {
		return n.given, nil
	}
	all, err := operations.ReadMetadata(ctx, operations.NewClient(cl))
	if err != nil {
		return nil, err
	}
	var out []string
	for i, given := range n.given {
		if n.patterns[i] == nil {
			out = append(out, given)
			continue
		}
		before := len(out)
		for _, t := range all.Topics {
			if name := operations.TextOf(t.Topic); !t.IsInternal && n.patterns[i](name) {
				out = append(out, name)
			}
		}
		if len(out) == before && err == nil {
			err = Errorf(ExitNotFound, "no topic matches %q", given)
		}
	}
	slices.Sort(out)
	return slices.Compact(out), err
}

// TopicPartition names a partition.
type TopicPartition struct {
	Topic     string
	Partition int32
}

func (p TopicPartition) String() string { return fmt.Sprintf("%s/%d", p.Topic, p.Partition) }

// QueuesOfTopics returns a map from topic name to the queue that is stored in that topic. The result is best effort: it
// is empty if the broker does not respond quickly.
func QueuesOfTopics(ctx context.Context, adm operations.Client, topics []string) map[string]*operations.TopicQueue {
	ctx, cancel := context.WithTimeout(ctx, operations.ControllerWait)
	defer cancel()
	queues, _ := operations.QueuesOfTopics(ctx, adm, topics...)
	return queues
}

func PrintTopicGroups(w io.Writer, topic string, groups []operations.TopicGroup) error {
	if len(groups) == 0 {
		_, err := fmt.Fprintf(w, "no group reads %s\n", topic)
		return err
	}
	var rows [][]string
	for _, g := range groups {
		rows = append(rows, []string{g.Group, g.Type, g.State, strconv.Itoa(g.Members), OptionalNumber(g.Lag)})
	}
	return PrintTable(w, []string{"GROUP", "TYPE", "STATE", "MEMBERS", "LAG"}, rows)
}

// WarnTwoReplicas warns that a partition with two replicas is unavailable if either replica fails, because leaders are
// elected by majority. In Kafka, one surviving replica would be enough.
func WarnTwoReplicas(ctx context.Context, c *cli.Context, adm operations.Client, what string) {
	v, err := operations.ViewNodes(ctx, adm)
	if err != nil || !slices.ContainsFunc(v.Nodes, func(n operations.Node) bool { return n.Version != "" }) {
		return // only Balsa's brokers report a version
	}
	fmt.Fprintf(c.App.ErrWriter, "balsa: warning: with two replicas, %s stops when one of their brokers fails, "+
		"because a majority is required; three replicas tolerate one failure\n", what)
}

func NoQueue(c *cli.Context, name string) string {
	return fmt.Sprintf("there is no queue %s in virtual host %s; balsa queue list shows those that exist",
		name, c.String("vhost"))
}

func OrZero(n *int64) int64 {
	if n == nil {
		return 0
	}
	return *n
}
