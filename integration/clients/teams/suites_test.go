package teams

import (
	"flag"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A suite is some tests of one package.
type suite struct {
	name string
	dir  string // below integration/clients
	cgo  bool   // it is compiled with cgo if there is a C compiler, as by its own make target
	// Each cluster that the tests start becomes a team, whose number counts from firstTeam. A broker has at most 32
	// listeners, so the suites that need no empty cluster use the teams of earlier ones.
	firstTeam, clusters int

	short   string            // selects the tests for -short, or is empty if there are none
	omitted map[string]string // the reasons, by test. A * stands for any part of a subtest's name
}

const (
	killsBrokers = "it stops or kills brokers"
	ownLogin     = "it secures its cluster, and creates a login that only one team could have"
)

var suites = []suite{
	{
		name: "amqp", dir: "queues", cgo: true, firstTeam: 0, clusters: 1, short: ".",
		omitted: map[string]string{
			"TestHalfMessagesWhileSenderAndLeaderDie": killsBrokers,
			"TestPrioritiesWhileLeadersDie":           killsBrokers,
			"TestDelaysWhileLeadersDie":               killsBrokers,
		},
	},
	{
		name: "kafka", dir: ".", cgo: true, firstTeam: 1, clusters: 1,
		short: "^Test(Admin|Compare|Deleted|Share|Versions)",
		omitted: map[string]string{
			"TestQuorum":                            "it describes the controllers, which only the operator may do",
			"TestSegmentioReadsACompactedTopic":     killsBrokers,
			"TestClientsReadAcrossTheGapsOfAMirror": "it creates a mirror, which only the operator may do",
		},
	},
	{
		name: "kafkatools", dir: "kafkatools", firstTeam: 2, clusters: 2,
		omitted: map[string]string{"TestATeamsAdministratorUsesKafkasTools": "it creates teams"},
	},
	{
		name: "streams", dir: "streams", firstTeam: 2, clusters: 1,
		omitted: map[string]string{"TestCountsAreExactWhileAnInstanceAndTheCoordinatorAreKilled": killsBrokers},
	},
	{
		name: "rocketmq", dir: "rocketmq", firstTeam: 4, clusters: 10, short: "^Test(GoClient|EachProtocol|Operators)",
		omitted: map[string]string{
			"TestFaults":                            killsBrokers,
			"TestJavaClientsOutliveBrokers":         killsBrokers,
			"TestExamples/*-secure":                 ownLogin,
			"TestSignaturesAndPermissionsHold":      ownLogin,
			"TestGroupsAreListedOnlyWithPermission": ownLogin,
			"TestReleasedClientsLoseNothing":        ownLogin,
			"TestOperatorsSeeGroupsAndConnections":  "it runs balsa top, which only the operator may do",
		},
	},
	{
		// These are the tests of AMQP 1.0, ZeroMQ and the schema registry.
		name: "runtimes", dir: "runtimes", cgo: true, firstTeam: 1, clusters: 3,
		omitted: map[string]string{
			"TestJava":               killsBrokers,
			"TestNode":               killsBrokers,
			"TestAborts":             killsBrokers,
			"TestClientGenerations":  killsBrokers,
			"TestSerializers/secure": ownLogin,
			"TestZeroMQ/*/login":     ownLogin,
			"TestZeroMQ/*/*/curve":   ownLogin,
			"TestZeroMQ/*/*/proxy":   "it runs without Balsa",
		},
	},
}

var only = flag.String("only", "", "run only the tests of each suite that match this regular expression")

// selected reports whether -short and -run leave anything of the suite.
func (s suite) selected() bool {
	_, pattern, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	matches, _ := regexp.MatchString(pattern, s.name) // the package testing reports an invalid pattern
	return matches && (s.short != "" || !testing.Short())
}

// flags returns the flags that select the suite's tests.
func (s suite) flags() []string {
	run := *only
	if run == "" && testing.Short() {
		run = s.short
	}

	// The first pattern that matches a test decides, even if it skips only subtests. The deeper ones must come last.
	byDepth := func(a, b string) int { return strings.Count(a, "/") - strings.Count(b, "/") }
	skip := []string{"^TestPrerequisites$"} // It has run before.
	for _, test := range slices.SortedFunc(maps.Keys(s.omitted), byDepth) {
		skip = append(skip, "^"+strings.NewReplacer("/", "$/^", "*", ".*").Replace(test)+"$")
	}
	return []string{"-test.run=" + run, "-test.skip=" + strings.Join(skip, "|")}
}
