package cli

import (
	"context"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/pattern"
)

// topicSelector holds the topics of a command line: names, patterns with * and ?, or regular expressions. A pattern never matches an internal topic.
type topicSelector struct {
	given    []string
	patterns []func(name string) bool // by given; nil for a name
}

// newTopicSelector reads arguments. With regex, each is a regular expression that must match a whole name.
func newTopicSelector(args []string, regex bool) (*topicSelector, error) {
	n := &topicSelector{given: args, patterns: make([]func(string) bool, len(args))}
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
			return nil, usagef("%q is not a pattern of topics: %v", a, err)
		}
	}
	return n, nil
}

func (n *topicSelector) hasPatterns() bool {
	return slices.ContainsFunc(n.patterns, func(p func(string) bool) bool { return p != nil })
}

// resolve returns the names of the topics, sorted if there is a pattern. A pattern that matches no topic is an error.
func (n *topicSelector) resolve(ctx context.Context, cl *kgo.Client) ([]string, error) {
	if !n.hasPatterns() {
		return n.given, nil
	}
	all, err := kadm.NewClient(cl).ListTopics(ctx)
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
		for _, name := range all.Names() {
			if n.patterns[i](name) {
				out = append(out, name)
			}
		}
		if len(out) == before {
			return nil, errorf(exitNotFound, "no topic matches %q", given)
		}
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}
