package operations

import (
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

func TestDiagnosisOfTheObjectStore(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	ago := func(d time.Duration) time.Time { return now.Add(-d) }
	on := func(brokers ...api.RemoteBroker) api.RemoteStatus {
		for i := range brokers {
			brokers[i].Broker, brokers[i].Location = int32(i+1), "s3://acme"
		}
		return api.RemoteStatus{Brokers: brokers}
	}
	failed := func(cause string) api.RemoteBroker {
		return api.RemoteBroker{Cause: cause, Error: "why", Since: ago(time.Minute)}
	}
	pending := func(d time.Duration) api.RemoteBroker {
		return api.RemoteBroker{Tiered: api.TierStatus{PendingBytes: 1 << 20, PendingSince: ago(d)}}
	}
	hourly := func(age time.Duration) *api.BackupStatus {
		return &api.BackupStatus{IntervalMillis: 3_600_000, LastComplete: &api.Backup{Time: ago(age)}}
	}
	unreadable := api.TierStatus{UnreadableCount: 1, Unreadable: []api.UnreadableObject{{Topic: "t", From: 10, To: 20}}}
	for _, c := range []struct {
		store   api.RemoteStatus
		backups *api.BackupStatus
		want    string // empty if all is well
	}{
		{on(pending(time.Minute)), hourly(2 * time.Hour), ""},
		{on(failed("down"), failed("down")), nil, "The object store is unavailable, for 1m0s on brokers 1 and 2."},
		{on(failed("slow")), nil, "The object store is too slow"},
		{on(failed("full")), nil, "The object store is full"},
		{on(api.RemoteBroker{}, failed("refused")), nil, "The object store refuses access, for 1m0s on broker 2."},
		{on(failed("no_marker")), nil, "lacks this cluster's marker"},
		{on(failed("taken_over")), nil, "taken over"},
		{api.RemoteStatus{Brokers: []api.RemoteBroker{{Broker: 1}}}, nil, "balsa.remote.url is missing on broker 1"},
		{on(pending(time.Hour)), nil, "Broker 1 has 1.0 MiB of tiered topics that are not uploaded"},
		{on(api.RemoteBroker{Tiered: unreadable}), nil, "Offsets 10 to 19 of t:0 cannot be read"},
		{api.RemoteStatus{Sweep: &api.RemoteSweep{Error: "why", FailingSince: ago(time.Hour)}}, nil, "not been deleted"},
		{on(), hourly(3 * time.Hour), "The last complete backup is 3h0m0s old."},
		{on(), &api.BackupStatus{Error: "why"}, "backup failed: why"},
		{
			on(), &api.BackupStatus{Last: &api.Backup{MissingCount: 2, Missing: []api.MissingPartition{{Topic: "t"}}}},
			"lacks records of 2 partitions",
		},
		{on(), &api.BackupStatus{Damaged: []api.BackupDamage{{Backup: "b", Objects: 2}}}, "has lost 2 objects"},
		{
			on(), &api.BackupStatus{Damaged: []api.BackupDamage{{Backup: "a"}}, LastComplete: &api.Backup{ID: "b"}},
			"A newer",
		},
		{on(), &api.BackupStatus{Last: &api.Backup{Error: "why"}}, "cannot be read: why"},
		{api.RemoteStatus{Brokers: []api.RemoteBroker{{Broker: 1, Location: "a", Copied: true}}}, nil, "the same ID"},
		{on(), &api.BackupStatus{ExcludeIgnored: "why"}, "has no effect yet"},
		{
			api.RemoteStatus{Brokers: []api.RemoteBroker{{Broker: 1, Location: "a"}, {Broker: 2, Location: "b"}}},
			nil, "different values of balsa.remote.url: a on broker 1; b on broker 2",
		},
		{
			on(), &api.BackupStatus{Restore: &api.Restore{State: api.JobRunning, Topic: "t", Progress: api.BackupProgress{
				Step: "downloading", Partitions: 4, PartitionsDone: 1, Bytes: 4096, BytesDone: 1024, LeftMillis: 61_500,
			}}},
			"topic t is running (downloading: 1 of 4 partitions, 1.0 KiB of 4.0 KiB, about 1m2s left)",
		},
	} {
		s := &Status{Cluster: "c", Controller: 1, Brokers: []Broker{{ID: 1, Up: true}}, Remote: &c.store, Backups: c.backups}
		s.Diagnose(now, "balsa", func(command string) string { return "balsa " + command })
		first := s.Diagnosis[0]
		if !s.Healthy || first.Well != (c.want == "") || !strings.Contains(first.Says, c.want) {
			t.Errorf("want %q, got healthy=%v and %+v", c.want, s.Healthy, s.Diagnosis)
		}
	}
}

func TestUnreadableObjectIsReportedOnceForAllReplicas(t *testing.T) {
	lost := api.TierStatus{UnreadableCount: 1, Unreadable: []api.UnreadableObject{{Topic: "t", To: 5, Object: "o"}}}
	store := &api.RemoteStatus{Brokers: []api.RemoteBroker{
		{Broker: 1, Location: "a", Tiered: lost}, {Broker: 2, Location: "a", Tiered: lost},
	}}
	if found := DiagnoseRemote(store, nil, time.Now(), func(command string) string { return command }); len(found) != 1 {
		t.Errorf("got %+v", found)
	}
}
