package operations

import (
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

// adviceFor returns the findings for a broker's view, each on a line with its steps.
func adviceFor(view *api.ClusterStatus) string {
	r := StatusOf(view)
	r.Diagnose(time.Now(), "balsa", func(command string) string { return "balsa " + command })
	var lines []string
	for _, f := range r.Diagnosis {
		lines = append(lines, strings.Join(append([]string{f.Says}, f.Next...), " -> "))
	}
	return strings.Join(lines, "\n")
}

// viewOf returns a cluster with one voter for each letter: u is up, d is down, and e runs on an empty disk.
func viewOf(states string) *api.ClusterStatus {
	view := &api.ClusterStatus{ClusterID: "c", Controller: -1}
	for i, state := range states {
		view.Brokers = append(view.Brokers,
			api.BrokerStatus{ID: int32(i + 1), Voter: true, Alive: state != 'd', EmptyDisk: state == 'e'})
	}
	return view
}

func TestAdviceForEmptyDisks(t *testing.T) {
	const hopeless = "Waiting cannot help"
	for _, c := range []struct {
		states       string
		leader       int32
		says, avoids []string
	}{
		{
			"uee", -1,
			[]string{"2 and 3 have restarted on empty disks", hopeless, "balsa cluster recover"},
			[]string{"being elected", "-> start", "enough replicas are up", "is down"},
		},
		{"ueedu", -1, []string{"4 is down, while 2 and 3 have", "-> start broker 4 "}, []string{hopeless}},
		{"ueeed", -1, []string{hopeless}, []string{"-> start"}},
		{"ue", -1, []string{"2 has restarted on an empty disk", hopeless}, nil},
		{"ued", -1, []string{"-> start broker 3 "}, []string{hopeless, "being elected"}},
		{"udd", -1, []string{"-> start 1 of brokers 2 and 3"}, []string{hopeless, "empty disk"}},
		{"uue", 1, []string{"Broker 3 runs on an empty disk", "will join"}, []string{"recover", "catching up"}},
		{"ueeuu", -1, []string{"balsa partition recover --all"}, []string{"-> start", "cluster recover"}},
	} {
		view := viewOf(c.states)
		p := api.PartitionInfo{Topic: "t", Leader: c.leader, Replicas: []int32{1, 2, 3}, InSync: []int32{1, 2}}
		view.UnderReplicated.Named = []api.PartitionInfo{p}
		if c.leader < 0 {
			view.Leaderless = view.UnderReplicated
		}

		got := adviceFor(view)
		for _, text := range c.says {
			if !strings.Contains(got, text) {
				t.Errorf("brokers %s: the diagnosis lacks %q:\n%s", c.states, text, got)
			}
		}
		for _, text := range c.avoids {
			if strings.Contains(got, text) {
				t.Errorf("brokers %s: the diagnosis must not say %q:\n%s", c.states, text, got)
			}
		}
	}
}

func TestAdviceOnAForkDoesNotPromiseAnElection(t *testing.T) {
	for _, states := range []string{"uuu", "uud"} {
		view := viewOf(states)
		view.Fork = "brokers 1 and 2 refuse each other"
		got := adviceFor(view)
		if !strings.Contains(got, view.Fork) || strings.Contains(got, "being elected") {
			t.Errorf("brokers %s: the diagnosis must name the fork, and no election:\n%s", states, got)
		}
	}
}

func TestAdviceInDevNamesItsCommand(t *testing.T) {
	for _, c := range []struct{ states, dir, want string }{
		{"udu", "", "Broker 2 is down. -> start it: balsa dev start 2"},
		{"udd", "/a b", "start 1 of brokers 2 and 3: balsa dev start 2 --data-dir '/a b' ->"},
	} {
		view := viewOf(c.states)
		view.Dev = &api.DevCluster{DataDir: c.dir}
		if got := adviceFor(view); !strings.Contains(got, c.want) || strings.Contains(got, "--node-id") {
			t.Errorf("brokers %s in balsa dev: the diagnosis is\n%s\nwant %q and no replacement", c.states, got, c.want)
		}
	}
}
