package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/server"
)

// Rates are counter differences divided by each broker's own uptime, summed over brokers. A restarted broker has no
// rate.
func TestLoadBetween(t *testing.T) {
	traffic := func(uptime int64, produced int64, group ...server.GroupTraffic) *server.Traffic {
		return &server.Traffic{
			UptimeMillis: uptime, Topics: []topicTraffic{{Topic: "orders", ProducedRecords: produced, ProducedBytes: 10 * produced, FetchedBytes: 20 * produced}},
			Groups: group,
		}
	}
	before := trafficSample{
		1: traffic(1000, 100, server.GroupTraffic{Group: "g", Committed: 40}),
		2: traffic(5000, 0),
		3: traffic(9000, 1_000_000),
	}
	after := trafficSample{
		1: traffic(3000, 300),
		2: traffic(7000, 50, server.GroupTraffic{Group: "g", Members: 2, Committed: 60, Lag: 7}), // the group has moved here
		3: traffic(100, 5),
		4: traffic(100, 5),
	}
	l := loadBetween(before, after)
	if want := (topicLoad{"orders", rates{125, 1250, 2500}}); len(l.Topics) != 1 || l.Topics[0] != want {
		t.Errorf("topics %+v", l.Topics)
	}
	if want := (groupLoad{"g", 2, 10, 7, 0, nil}); len(l.Groups) != 1 || l.Groups[0] != want {
		t.Errorf("groups %+v", l.Groups)
	}
	var measured []bool
	for _, b := range l.Brokers {
		measured = append(measured, b.Measured)
	}
	if !slices.Equal(measured, []bool{true, true, false, false}) || l.Brokers[0].Records != 100 {
		t.Errorf("brokers %+v", l.Brokers)
	}
}

// The page fits into terminals of any size, and shows the busiest topics.
func TestTopPageFits(t *testing.T) {
	l := &ClusterLoad{Brokers: []brokerLoad{{ID: 1, State: "up", Measured: true}}}
	for i := range 50 {
		l.Topics = append(l.Topics, topicLoad{fmt.Sprintf("topic-%02d-%s", i, strings.Repeat("x", 100)), rates{In: float64(i)}})
		l.Groups = append(l.Groups, groupLoad{Group: fmt.Sprint("group-", i), Lag: int64(i)})
	}
	p := topPage{measurement{load: l}, byIn}
	for _, size := range [][2]int{{80, 24}, {40, 12}, {200, 70}, {10, 1}} {
		lines := strings.Split(strings.TrimPrefix(p.draw(size[0], size[1]), clearScreen), "\r\n")
		if len(lines) > size[1] {
			t.Errorf("%v: %d lines", size, len(lines))
		}
		for _, line := range lines {
			if utf8.RuneCountInString(line) > size[0] {
				t.Errorf("%v: %q", size, line)
			}
		}
		if size[1] >= 12 && !strings.Contains(strings.Join(lines, "\n"), "topic-49") {
			t.Errorf("%v: the busiest topic is missing:\n%s", size, strings.Join(lines, "\n"))
		}
	}
}

func TestHoldupsLeaveHalfOfTheTopPageToTheTables(t *testing.T) {
	l := &ClusterLoad{Topics: []topicLoad{{Topic: "orders"}}}
	for range 8 {
		l.findings = append(l.findings, operations.Finding{Says: "A client is held back.", Next: []string{"find it"}})
	}
	page := (&topPage{measurement{load: l}, byIn}).draw(80, 24)
	for _, want := range []string{"A client is held back.", "cluster status shows all", "orders", "GROUP"} {
		if !strings.Contains(page, want) {
			t.Errorf("a page of 24 lines with 8 findings is:\n%s\nwant it to contain %q", page, want)
		}
	}
}
