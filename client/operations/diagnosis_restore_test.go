package operations

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

func TestDiagnosisOfARestore(t *testing.T) {
	now := time.Now()
	r := &api.Restore{State: api.JobRunning, Problems: []api.BackupProblem{{Partition: -1, Problem: "it waits"}}}
	s := &Status{
		Cluster: "c", Controller: 1, Brokers: []Broker{{ID: 1, Up: true}},
		Remote:     &api.RemoteStatus{Location: "a", Brokers: []api.RemoteBroker{{Broker: 1, Location: "a"}}},
		Backups:    &api.BackupStatus{Restore: r, LastComplete: &api.Backup{Time: now.Add(-time.Minute)}},
		Leaderless: []Partition{{Topic: "t", Replicas: []int32{1}}},
	}
	check := func(text string, want bool) {
		t.Helper()
		s.Diagnose(now, "balsa", func(command string) string { return command })
		if strings.Contains(fmt.Sprint(s.Diagnosis), text) != want {
			t.Errorf("%q: want %v in %v", text, want, s.Diagnosis)
		}
	}
	check("partition recover", false)
	check(":-1", false)
	r.Topic = "other"
	check("partition recover", true)
	r.Topic, r.State, r.Finished = "", api.JobDone, now
	check("before the restore", true)
}
