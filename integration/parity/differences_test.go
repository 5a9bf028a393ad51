//go:build integration

package parity

import (
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file has all differences between Balsa and Kafka that the tests allow. docs/kafka-compatibility.md lists them
// for users. Two more are removed by the setup: Kafka's assignment interval is 0 (main_test.go), and the assignors may
// choose other tasks (tasks_test.go).

// A difference is the reason why Balsa answers a request differently. A script shows each one, and fails if it is gone.
type difference string

const (
	earlyCheck difference = "Balsa refuses a topology that can never run at the join, with STREAMS_INVALID_TOPOLOGY"
	sizeLimit  difference = "Balsa limits the size of a topology"
	earlyFault difference = "Balsa creates topics within the heartbeat, so the first response reports a failure"
	noTimer    difference = "after the initial delay, Balsa assigns at the next heartbeat instead of at once"
	ownFixed   difference = "only the fixed topics of a copartition group decide its count, as in the classic protocol"
	ownID      difference = "a static member may rejoin with its own member ID, as it does after it was fenced"
	anyOrder   difference = "Balsa ignores the order of a topic's settings when it compares topologies"
	freshList  difference = "Balsa also sends the endpoints after a member has left"
	resent     difference = "Balsa repeats an assignment that the member does not report, as its response may be lost"
	ownTasks   difference = "a member may report its own tasks after their partitions have been deleted"
	stricter   difference = "Balsa refuses a negative rebalance timeout, which would end the first revocation"
	laxer      difference = "Balsa accepts empty and repeated names in the list of required client tags"
	firstEpoch difference = "a new group of KIP-848 starts with epoch 1 instead of 2; epochs are only compared"
	liveCounts difference = "Balsa describes internal topics by the current metadata, not that of an earlier heartbeat"

	// These are bugs of Kafka.
	exception   difference = "Kafka fails with an exception"
	lateRequest difference = "Kafka lets a request to shut down stop an application that has restarted completely"
	stateFilter difference = "Kafka does not accept its own name of the state NotReady as a filter"
)

// The tests avoid two more bugs of Kafka, because nothing that follows them can be compared. A refused request with the
// instance ID of another member makes that member lose its tasks for one epoch. An internal topic is not created again
// if it is deleted before a heartbeat has found it.

// expectation is a difference, with a part of each broker's answer.
type expectation struct {
	why          difference
	kafka, balsa string
}

// expect announces that the next answers differ.
func (s *scene) expect(why difference, fromKafka, fromBalsa string) {
	s.expected = &expectation{why, fromKafka, fromBalsa}
}

const unknownError = "UNKNOWN_SERVER_ERROR"

// unconfigure removes from a description what Kafka shows only once it has configured the topology, which it does at
// no fixed time (see liveCounts): the partition counts of the internal topics, and that a source is named only once.
// The counts are compared by wantState, in a stable group.
func unconfigure(g description) {
	if g.Topology == nil {
		return
	}
	for i, sub := range g.Topology.Subtopologies {
		g.Topology.Subtopologies[i].SourceTopics = slices.Compact(sub.SourceTopics)
		for _, topics := range [][]kmsg.TopicInfo{sub.RepartitionSourceTopics, sub.StateChangelogTopics} {
			for i := range topics {
				topics[i].NumPartitions = 0
			}
		}
	}
}

// ignoredFields are never compared. Error messages may be worded differently, and the endpoint epoch is opaque.
var ignoredFields = []string{"ErrorMessage", "EndpointInformationEpoch", "TopicID", "Version", "UnknownTags"}

var (
	missingTopics = regexp.MustCompile(`^(Internal topics are missing: )([^;]*?)( and \d+ additional topics)?(;.*)?$`)
	failureReason = regexp.MustCompile(` \(.*\)`)
)

// comparableDetail removes from the detail of a status what depends on the order of Kafka's hash tables, and the
// error message of a failed creation.
func (s *scene) comparableDetail(detail string) string {
	for _, problem := range []string{"Existing topic", "Number of partitions"} {
		if s.manyProblems && strings.HasPrefix(detail, problem) {
			return problem
		}
	}
	parts := missingTopics.FindStringSubmatch(detail)
	if parts == nil {
		return detail
	}
	start, more, failure := parts[1], parts[3], failureReason.ReplaceAllString(parts[4], "")
	if more != "" {
		return start + "some" + more + failure
	}
	return start + strings.Join(slices.Sorted(strings.SplitSeq(parts[2], ", ")), ", ") + failure
}
