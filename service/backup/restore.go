package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/coordinator/group"
)

// restorer starts and directs restores, on the controller. Only cancel and serveCommit run on other brokers too.
type restorer struct {
	env     *env
	damage  *damageTracker
	planner *planner
	sweeps  *sweepLock
	groups  *group.Coordinator

	starting atomic.Bool // a restore is being recorded in the metadata
	watch    restoreWatch
}

func (rs *restorer) begin(ctx context.Context, r api.RestoreRequest) (*api.Restore, error) {
	if err := checkRequest(r); err != nil {
		return nil, err
	}
	if err := rs.sweeps.interrupt(ctx); err != nil {
		return nil, err
	}
	defer rs.sweeps.release()
	plan, err := rs.planner.plan(ctx, withStoredNames(r))
	if err != nil {
		return nil, err
	}
	first := api.BackupProgress{Step: "starting", LeftMillis: -1}
	for _, e := range plan.table {
		first.Partitions, first.Bytes = first.Partitions+1, first.Bytes+e.size()
	}
	result := rs.watch.describe(&meta.Restore{RestoreInfo: plan.begin.RestoreInfo, State: meta.RestoreImporting})
	result.Progress, result.Notes = first, plan.notes
	if r.DryRun {
		result.State, result.Started, result.Progress.Step = api.JobPlanned, time.Time{}, ""
		return result, nil
	}
	if err := rs.start(ctx, plan); err != nil {
		return nil, err
	}
	rs.env.log.Info("Restore started",
		"backup", plan.manifest.ID, "cluster", plan.manifest.Cluster, "topic", result.Topic)
	if err := cmp.Or(rs.env.node.Metadata.Change(ctx, plan.bindings...)...); err != nil {
		result.Notes = append(result.Notes, fmt.Sprintf("Not all bindings were restored: %v.", err))
	}
	return result, nil
}

// start records a restore in the metadata. Its parameters and ACLs come first, so that no topic exists without them.
func (rs *restorer) start(ctx context.Context, p *restorePlan) error {
	if !rs.starting.CompareAndSwap(false, true) {
		return errors.New("another restore is starting")
	}
	defer rs.starting.Store(false)
	img, err := rs.env.node.Metadata.LatestImage(ctx)
	if err != nil {
		return err
	}
	if _, _, err := meta.Apply(img, img.Version+1, p.begin); err != nil {
		return err
	}
	if vhost := p.begin.Team(); vhost != "" { // the restore ends when its virtual host is missing
		if err := rs.env.node.Metadata.Change(ctx, meta.SetVHost{Name: vhost, Exists: true})[0]; err != nil {
			return err
		}
	}
	changes := img.Parameters.Of(meta.RestoreParameter)
	for i := range changes {
		changes[i].Value = "" // they belong to earlier restores
	}
	changes = append(changes, p.record.with(p.begin.ID, p.missing...))
	changes = append(changes, p.factors...)
	if p.offsets {
		changes = append(changes, jsonParameter(meta.PendingOffsetsKey(p.begin.ID), true))
	}
	if err := rs.env.changeParameters(ctx, changes...); err != nil {
		return err
	}
	for part := range slices.Chunk(p.acls, 200) {
		if err := rs.env.node.Metadata.Change(ctx, meta.SetACLs{Add: part})[0]; err != nil {
			return err
		}
	}
	rs.logLosses(p.missing)
	return rs.env.node.Metadata.Change(ctx, p.begin)[0]
}

func checkRequest(r api.RestoreRequest) error {
	longest := max(len(r.Backup), len(r.Cluster), len(r.Topic), len(r.Queue), len(r.VHost), len(r.As))
	switch {
	case longest > meta.MaxQueueName:
		return fmt.Errorf("a name has at most %d bytes", meta.MaxQueueName)
	case r.Topic != "" && r.Queue != "":
		return errors.New("name either a topic or a queue")
	case r.VHost == meta.DefaultVHost && r.Topic == "" && r.Queue == "":
		return errDefaultVHost
	case r.As != "" && r.Topic == "" && r.Queue == "":
		return errors.New("only one topic or queue can be restored under another name")
	case r.Passwords != "" && r.Passwords != api.PasswordsOfBackup && r.Passwords != api.PasswordsOfCluster:
		return fmt.Errorf("the passwords are those of the %s or of the %s",
			api.PasswordsOfBackup, api.PasswordsOfCluster)
	case !r.At.IsZero() && r.Backup != "" && r.Backup != api.LatestBackup:
		return errors.New("choose the backup either by its ID or by a time")
	}
	return nil
}

func (rs *restorer) advance(ctx context.Context, r *meta.Restore, to meta.RestoreState) error {
	return rs.env.node.Metadata.Change(ctx, meta.AdvanceRestore{ID: r.ID, State: to, At: rs.env.now().UnixMilli()})[0]
}
