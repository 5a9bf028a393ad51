package teams

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// An exchange is a request and its response, as text.
type exchange struct{ route, request, response string }

// search sends the requests of routes_test.go, and looks for traces of the two sides in the responses.
type search struct {
	c      *cluster
	target target
	// names has the plain names of all topics and groups that the operator has seen so far.
	names map[string]bool
	// common has the words that the outsider got before the other teams existed. They are no trace of those.
	common            map[string]bool
	rounds, responses int
}

// minNameLength leaves out the names that a page could have by chance, such as "missing".
const minNameLength = 10

func newSearch(t *testing.T, c *cluster) *search {
	s := &search{c: c, target: target{team: "nobody"}, names: map[string]bool{}, common: map[string]bool{}}
	for _, e := range s.ask(t, c.teams[outsider], 0) {
		for _, word := range words(e.response) {
			s.common[word] = true
		}
	}
	return s
}

func words(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("._-%", r)
	})
}

// ask sends all requests to one broker, as the administrator of a team.
func (s *search) ask(t *testing.T, team harness.Team, broker int) []exchange {
	b := team.Brokers[broker]
	return slices.Concat(askKafka(t, b, s.target), askAMQP(t, b, s.target), askRocketMQ(t, b, s.target),
		askZeroMQ(t, team.Login, s.target), askHTTP(t, b, s.target))
}

// trace returns something of the two sides that the response has and the request does not, or "".
func (s *search) trace(e exchange) string {
	for _, mark := range append([]string{canary, content}, sides...) {
		if strings.Contains(e.response, mark) && !strings.Contains(e.request, mark) {
			return mark
		}
	}
	for _, word := range words(e.response) {
		if s.names[word] && !s.common[word] && !strings.Contains(e.request, word) {
			return word
		}
	}
	return ""
}

// expectNothing searches as the outsider. Each round uses the next broker.
func (s *search) expectNothing(t *testing.T) {
	s.rounds++
	exchanges := s.ask(t, s.c.teams[outsider], s.rounds%len(s.c.Nodes))
	s.responses += len(exchanges)
	s.collectNames(t)
	for _, e := range exchanges {
		if trace := s.trace(e); trace != "" {
			at := strings.Index(e.response, trace)
			t.Errorf("the outsider found %q with %s: %.400q", trace, e.request, e.response[max(0, at-200):])
		}
	}
}

func (s *search) collectNames(t *testing.T) {
	testkit.UntilOK(t, "the operator's lists", func() error {
		topics, topicsErr := s.c.operator.ListTopics(deadline(t))
		groups, groupsErr := s.c.operator.ListGroups(deadline(t))
		for _, stored := range slices.Concat(topics.Names(), groups.Groups()) {
			if team, name := meta.SplitQualified(stored); team != outsider && len(name) >= minNameLength {
				s.names[name] = true
			}
		}
		return errors.Join(topicsErr, groupsErr)
	})
}

// expectCanaries is the positive control. The same search must succeed for a member of the canaries' team.
func (s *search) expectCanaries(t *testing.T) {
	team := s.c.teams[s.target.team]
	plantRocketMQ(t, team) // A heartbeat expires.
	err := harness.Until(deadline(t), 2*time.Second, "a member finds the canaries", func() error {
		missing := map[string]string{}
		for _, route := range revealingRoutes {
			missing[route] = "no request"
		}
		for _, e := range s.ask(t, team, 0) {
			e.response = strings.ReplaceAll(e.response, team.Login, "") // A refusal names the user.
			if s.trace(e) != "" {
				delete(missing, e.route)
			} else if missing[e.route] == "no request" {
				missing[e.route] = e.response
			}
		}

		var errs []error
		for _, route := range slices.Sorted(maps.Keys(missing)) {
			errs = append(errs, fmt.Errorf("%s shows no canary: %.300q", route, missing[route]))
		}
		return errors.Join(errs...)
	})
	testkit.Must(t, err)
}
