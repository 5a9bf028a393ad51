//go:build linux

package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/drill"
)

// DrillPlan describes a disaster recovery drill (package drill). A busy cluster makes one backup after another while
// faults are injected. It is then destroyed, and some of its backups are restored into new clusters.
type DrillPlan struct {
	Options
	Length time.Duration // how long the cluster makes backups
	Pace   time.Duration // see drill.Options
	Faults []Fault
	// RestoreOn has the number of brokers for each restore. The restores use backups from the whole run.
	RestoreOn []int
	// RestoreFaults is whether a broker crashes during each restore.
	RestoreFaults bool
}

// drillKinds are the faults that need no Load, and that destroy no copy of the data.
var drillKinds = []Kind{
	Kill, KillAll, Power, PowerAll, Stop, Pause, CutLink, CutOneWay, Isolate, Deafen, Delay, Reset, SlowDisk, FullDisk,
	Drain,
}

// DrillSchedule generates the faults of a drill. Every schedule has a kill.
func DrillSchedule(seed uint64, brokers int, length time.Duration) []Fault {
	const gap, duration = 4 * time.Second, 2 * time.Second
	faults := slices.DeleteFunc(Schedule(seed, brokers, "fsync", length, gap, duration),
		func(f Fault) bool { return !slices.Contains(drillKinds, f.Kind) })
	rng := rand.New(rand.NewPCG(seed, 7))
	kill := Fault{
		At: time.Duration(rng.Int64N(int64(length / 2))), For: duration, Kind: Kill, A: rng.IntN(brokers),
		Seed: rng.Uint64(),
	}
	return WithBucketFaults(append(faults, kill), seed, brokers, length, 3*gap, duration)
}

// drillBackup is a complete backup, with what it must contain.
type drillBackup struct {
	*api.Backup
	before drill.Acknowledged
}

// RunDrill executes a plan inside a synctest bubble. It returns a log of what was done, and the violations.
func RunDrill(p DrillPlan) (log string, err error) {
	p.Bucket, p.Policy = &Bucket{}, "fsync"
	p.Settings = map[string]string{
		"balsa.backup.interval.ms": "-1", "transaction.state.log.num.partitions": "3",
		"offsets.topic.num.partitions": "2",
	}
	defer time.Sleep(recoveryLimit) // See Run.
	var lines []string
	d, backups, err := p.makeBackups(&lines)
	for i := 0; err == nil && i < len(p.RestoreOn); i++ {
		b := backups[((i+1)*len(backups)-1)/len(p.RestoreOn)]
		lines = append(lines, fmt.Sprintf("restore %s onto %d brokers: %v", b.ID, p.RestoreOn[i], b.before))
		err = p.restore(i, d, b, &lines)
	}
	return strings.Join(lines, "\n"), err
}

// makeBackups runs the original cluster, and destroys it. It returns at least one backup.
func (p *DrillPlan) makeBackups(log *[]string) (d *drill.Drill, backups []drillBackup, err error) {
	c, err := New(p.Options)
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := c.WaitReady(recoveryLimit); err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), recoveryLimit)
	defer cancel()
	d, err = drill.Start(ctx, c.forDrill(), drill.Options{Seed: p.Seed, Pace: p.Pace, Tiered: 2 * time.Second})
	if err != nil {
		return nil, nil, err
	}
	defer d.Stop()
	if err := d.AwaitProgress(ctx, 5); err != nil {
		return nil, nil, err
	}
	nemesis := c.StartNemesis(nil, p.Faults)
	var attempts []string
	end := time.Now().Add(p.Length)
	for time.Now().Before(end) || (len(backups) == 0 && time.Since(end) < recoveryLimit) {
		time.Sleep(c.between(0, time.Second))
		began, before := c.Now(), d.Acknowledged()
		b, err := c.BackUp()
		if err == nil {
			backups = append(backups, drillBackup{b, before})
			attempts = append(attempts, fmt.Sprintf("%12v backup %s", began.Round(time.Millisecond), b.ID))
		} else {
			attempts = append(attempts, fmt.Sprintf("%12v no backup: %v", began.Round(time.Millisecond), err))
		}
	}
	d.Stop()
	nemesis.Wait()
	*log = slices.Concat(nemesis.Log(), attempts)
	if len(backups) == 0 || len(nemesis.Errors()) > 0 {
		return nil, nil, fmt.Errorf("%d backups are complete; errors: %v", len(backups), nemesis.Errors())
	}
	return d, backups, nil
}

// restore restores a backup into a new cluster and checks it. The last restore then takes over the original's objects.
func (p *DrillPlan) restore(number int, d *drill.Drill, b drillBackup, log *[]string) (err error) {
	o := p.Options
	o.Seed, o.Brokers = p.Seed+uint64(number+1)<<32, p.RestoreOn[number]
	c, err := New(o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := c.WaitReady(recoveryLimit); err != nil {
		return err
	}
	var faults []Fault
	if p.RestoreFaults {
		rng := rand.New(rand.NewPCG(o.Seed, 8))
		faults = []Fault{{
			At: time.Duration(rng.Int64N(int64(time.Second))), For: 2 * time.Second, A: rng.IntN(o.Brokers),
			Seed: rng.Uint64(), Kind: []Kind{Kill, Power, PowerAll}[rng.IntN(3)],
		}}
	}
	nemesis := c.StartNemesis(nil, faults)
	err = c.Restore(b.ID)
	nemesis.Wait()
	*log = append(*log, nemesis.Log()...)
	if err != nil || len(nemesis.Errors()) > 0 {
		return errors.Join(err, fmt.Errorf("errors of the brokers: %v", nemesis.Errors()))
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	if err := d.Check(ctx, c.forDrill(), b.before); err != nil || number < len(p.RestoreOn)-1 {
		return err
	}
	_, err = c.SweepAndVerify(b.Cluster)
	return err
}

// forDrill connects clients on a machine of their own to the brokers.
func (c *Cluster) forDrill() drill.Cluster {
	host := c.net.Host("10.1.0.1")
	return drill.Cluster{Brokers: len(c.Brokers), Dial: func(ctx context.Context, id int32) (net.Conn, error) {
		// A machine that is down does not respond, so a client must soon try another one.
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return host.Dial(ctx, c.Brokers[id-1].kafkaAddress())
	}}
}
