package partition

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// sleepWithRecord writes one record, and returns the change that removes the last member from the sleeping group.
func (c *sleepyCluster) sleepWithRecord() *VoterChange {
	c.t.Helper()
	c.append(c.members[0], batch(1, 7, 0, 0, "first"))
	c.untilAsleep(c.members...)
	at := c.members[0].p.Sleep().Point()
	return &VoterChange{From: at, Term: at.Term + 1, Leader: 1, Steps: [][]Replica{c.voters()[:2]}}
}

// carryOut takes the members through a change, except for its end.
func (c *sleepyCluster) carryOut(change *VoterChange, members ...*member) {
	c.t.Helper()
	for _, m := range members {
		testkit.Must(c.t, m.p.Sleep().Vote(change))
	}
	for step := range change.Steps {
		for _, m := range members {
			testkit.Must(c.t, m.p.Sleep().StoreStep(change.Term, step))
		}
	}
}

func (c *sleepyCluster) finish(change *VoterChange, members ...*member) {
	c.t.Helper()
	for _, m := range members {
		testkit.Must(c.t, m.p.Sleep().FinishChange(change.Term))
	}
}

func (c *sleepyCluster) losePower(m *member) *Partition {
	c.t.Helper()
	c.boot += " and another"
	next := c.disks[m].Crash()
	m.dead = true
	c.stop(m)
	m.dead, c.disks[m] = false, next
	return c.start(m)
}

func TestRuleL8OneVoteForEachPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSleepyCluster(t, nil)
		change := c.sleepWithRecord()
		voted, awake, untouched := c.members[0].p.Sleep(), c.members[1].p.Sleep(), c.members[2].p.Sleep()
		testkit.Must(t, voted.Vote(change))
		awake.Start()
		rival, earlier := *change, *change
		rival.Leader, earlier.From = 2, UnwrittenPoint(c.voters())
		for name, err := range map[string]error{
			"a second vote":               voted.Vote(&rival),
			"a vote of a running replica": awake.Vote(change),
			"a vote for an earlier point": untouched.Vote(&earlier),
			"a step without a vote":       untouched.StoreStep(change.Term, 0),
			"a step of another term":      voted.StoreStep(change.Term+1, 0),
			"a step beyond the last":      voted.StoreStep(change.Term, 1),
			"an end before the steps":     voted.FinishChange(change.Term),
		} {
			if !errors.Is(err, ErrLeftPoint) {
				t.Errorf("%s: %v", name, err)
			}
		}
		voted.Start()
		if err := voted.StoreStep(change.Term, 0); !errors.Is(err, ErrLeftPoint) {
			t.Errorf("a step after a wake: %v", err)
		}
	})
}

// A replica that has not voted campaigns in the term of the change. It must not win, also after the others restart.
func TestRuleL8NoElectionInTheTermOfAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSleepyCluster(t, nil)
		change := c.sleepWithRecord()
		for _, m := range c.members[:2] {
			testkit.Must(t, m.p.Sleep().Vote(change))
			c.losePower(m)
		}
		rival := c.members[2]
		c.campaign(rival)
		time.Sleep(time.Second)
		if r := rival.p.Group().Raft(); r.CurrentTerm() != change.Term || r.State() == raft.Leader {
			t.Errorf("the rival is %v in term %d, and the change has term %d", r.State(), r.CurrentTerm(), change.Term)
		}
	})
}

func TestRuleL9ChangesAreChecked(t *testing.T) {
	t.Parallel()
	a, b, d := Replica{Node: 1, ID: 1}, Replica{Node: 2, ID: 2}, Replica{Node: 4, ID: 4}
	from := &SleepPoint{Term: 5, Index: 9, Voters: []Replica{a, b}}
	testkit.Must(t, (&VoterChange{From: from, Term: 6, Steps: [][]Replica{{a, b, d}, {b, d}, {b, d}}}).Check())
	for name, c := range map[string]*VoterChange{
		"none":             nil,
		"no point":         {Term: 6, Steps: [][]Replica{{a}}},
		"no step":          {From: from, Term: 6},
		"the same term":    {From: from, Term: 5, Steps: [][]Replica{{a}}},
		"too high a term":  {From: from, Term: 1 << 31, Steps: [][]Replica{{a}}},
		"no voter":         {From: from, Term: 6, Steps: [][]Replica{{a}, {}}},
		"a swap in a step": {From: from, Term: 6, Steps: [][]Replica{{a, d}}},
	} {
		if c.Check() == nil {
			t.Errorf("%s: the change is accepted", name)
		}
	}
}

// After a power loss in the middle of a change, Raft continues from the stored steps. No replica needs a recovery.
func TestRuleL9StepsSurviveAPowerLoss(t *testing.T) {
	for _, fsync := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := newSleepyCluster(t, func(c *sleepyCluster) { c.topic.Fsync = fsync })
			change := c.sleepWithRecord()
			c.carryOut(change, c.members[:2]...)
			c.finish(change, c.members[1])
			for i, m := range c.members[:2] {
				p := c.losePower(m)
				finished := i == 1
				if !slices.Equal(p.Group().Voters(), change.Steps[0]) || p.Sleep().Asleep() != finished {
					t.Errorf("fsync %v: %s opened as %+v", fsync, m.r, p.Status())
				}
			}
			c.campaign(c.members[0])
			if offset := c.append(c.leader(c.members[:2]...), batch(1, 7, 0, 1, "second")); offset != 1 {
				t.Errorf("fsync %v: the next record has offset %d", fsync, offset)
			}
		})
	}
}

// A stand-in holds a write and a leadership check until the change has ended. Its state machine notices nothing.
func TestLeadershipOutlastsAChangeOfVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSleepyCluster(t, func(c *sleepyCluster) { c.machine = true })
		change, m := c.sleepWithRecord(), c.members[0]
		before, _ := m.p.Leading()
		c.carryOut(change, c.members...)
		verified := make(chan error, 1)
		go func() { verified <- m.p.VerifyLeader(t.Context()) }()
		held := m.p.Append(batch(1, 7, 0, 1, "second"), -1, time.Minute)
		time.Sleep(100 * time.Millisecond)
		c.finish(change, c.members[1], m)

		if r := held.Result(); r.Err != nil || r.BaseOffset != 1 {
			t.Errorf("the held append: %+v", r)
		}
		testkit.Must(t, <-verified)
		m.mu.Lock()
		defer m.mu.Unlock()
		if !m.p.LeadsSince(before) || !slices.Equal(m.events, []string{"true/1"}) {
			t.Errorf("the leadership was interrupted: %v", m.events)
		}
	})
}

// A copy has the records and the applied state of its source, also if the start of the log was deleted. It votes after
// a change, and survives a power loss.
func TestCopyJoinsASleepingGroup(t *testing.T) {
	for _, trimmed := range []int64{0, 20} {
		synctest.Test(t, func(t *testing.T) {
			c := newSleepyCluster(t, func(c *sleepyCluster) { c.machine, c.topic.SegmentBytes = true, 1024 })
			source := c.members[0]
			for i := range int32(30) {
				c.append(source, batch(1, 7, 0, i, fmt.Sprintf("%200d", i)))
			}
			_, err := source.p.DeleteRecords(t.Context(), trimmed)
			testkit.Must(t, err)
			c.untilAsleep(c.members...)
			at := source.p.Sleep().Point()
			if _, err := source.p.CopyLog(at, 100); !errors.Is(err, ErrLongLog) {
				t.Errorf("a copy above its limit: %v", err)
			}
			log, err := source.p.CopyLog(at, 1<<20)
			testkit.Must(t, err)
			if (log.Checkpoint != nil) != (trimmed > 0) {
				t.Fatalf("a log from offset %d has a checkpoint of %d bytes", trimmed, len(log.Checkpoint))
			}

			joiner := &member{r: Replica{Node: 4, ID: 200}, dir: source.dir, votes: newVotes()}
			c.members, c.disks[joiner] = append(c.members, joiner), crashfs.New(9)
			joiner.p, err = OpenCopy(c.options(joiner), at, log)
			testkit.Must(t, err)
			joiner.live.Store(joiner.p)
			change := &VoterChange{From: at, Term: at.Term + 1, Steps: [][]Replica{append(c.voters(), joiner.r)}}
			c.carryOut(change, c.members...)
			c.finish(change, c.members...)

			c.losePower(joiner).Sleep().Stand(true)
			source.p.Sleep().Stand(false)
			records, _ := joiner.mach.values()
			if records != 30 || !slices.Equal(values(t, joiner.p), values(t, source.p)) {
				t.Errorf("the copy has applied %d records, and holds %d", records, len(values(t, joiner.p)))
			}
			if offset := c.append(joiner, batch(1, 7, 0, 29, "a duplicate")); offset != 29 {
				t.Errorf("a duplicate got offset %d", offset)
			}
			if offset := c.append(joiner, batch(1, 7, 0, 30, "next")); offset != 30 {
				t.Errorf("the next record got offset %d", offset)
			}
		})
	}
}

func TestShortCopyIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSleepyCluster(t, nil)
		at := c.sleepWithRecord().From
		log, err := c.members[0].p.CopyLog(&SleepPoint{Index: at.Index - 1}, 1<<20)
		testkit.Must(t, err)
		o := c.options(c.members[0])
		o.FS, o.Votes = crashfs.New(9), newVotes()
		if _, err := OpenCopy(o, at, log); err == nil {
			t.Error("a copy that lacks the last entry was opened")
		}
	})
}
