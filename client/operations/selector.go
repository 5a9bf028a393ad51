package operations

import (
	"context"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/pattern"
)

// TopicSelector holds the topics that a user has named: names, patterns with * and ?, or regular expressions. A pattern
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
		case IsPattern(a):
			_, err = path.Match(a, "")
			n.patterns[i] = func(name string) bool { ok, _ := path.Match(a, name); return ok }
		}
		if err != nil {
			return nil, Invalid("%q is not a valid topic pattern: %v", a, err)
		}
	}
	return n, nil
}

// IsPattern reports whether an argument has wildcards.
func IsPattern(arg string) bool { return strings.ContainsAny(arg, "*?[") }

func (n *TopicSelector) HasPatterns() bool {
	return slices.ContainsFunc(n.patterns, func(p func(string) bool) bool { return p != nil })
}

// Resolve returns the names of the topics, sorted if there is a pattern. A pattern that matches no topic is an error,
// which is returned together with the other topics.
func (n *TopicSelector) Resolve(ctx context.Context, cl *kgo.Client) ([]string, error) {
	if !n.HasPatterns() {
		return n.given, nil
	}
	all, err := ReadMetadata(ctx, NewClient(cl))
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
			if name := TextOf(t.Topic); !t.IsInternal && n.patterns[i](name) {
				out = append(out, name)
			}
		}
		if len(out) == before && err == nil {
			err = Missing("no topic matches %q", given)
		}
	}
	slices.Sort(out)
	return slices.Compact(out), err
}

// MatchTopics replaces the patterns among the arguments with the topics that they match.
func MatchTopics(ctx context.Context, adm Client, args []string, regex bool) ([]string, error) {
	selector, err := NewTopicSelector(args, regex)
	if err != nil {
		return nil, err
	}
	return selector.Resolve(ctx, adm.Kafka)
}

var partitionList = regexp.MustCompile(`:[0-9]+(,[0-9]+)*$`)

// MatchPartitions expands arguments such as order* and orders:0,1 into names for TopicPartition.
func MatchPartitions(ctx context.Context, adm Client, args []string, regex bool) (names []string, err error) {
	for _, arg := range args {
		list := partitionList.FindString(arg)
		topics, err := MatchTopics(ctx, adm, []string{strings.TrimSuffix(arg, list)}, regex)
		if err != nil {
			return nil, err
		}
		for _, topic := range topics {
			if list == "" {
				names = append(names, topic)
				continue
			}
			for id := range strings.SplitSeq(list[1:], ",") {
				names = append(names, topic+":"+id)
			}
		}
	}
	return names, nil
}
