package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// This file starts and cancels a restore. It runs on the controller.

func (s *Service) beginRestore(ctx context.Context, r api.RestoreRequest) (*api.Restore, error) {
	if err := checkRequest(r); err != nil {
		return nil, err
	}
	if err := s.interruptSweep(ctx); err != nil {
		return nil, err
	}
	defer s.users.Release(1)
	plan, err := s.planRestore(ctx, r)
	if err != nil {
		return nil, err
	}
	first := api.BackupProgress{Step: "starting", LeftMillis: -1}
	for _, e := range plan.table {
		first.Partitions, first.Bytes = first.Partitions+1, first.Bytes+e.size()
	}
	result := describeRestore(&meta.Restore{RestoreInfo: plan.begin.RestoreInfo, State: meta.RestoreImporting})
	result.Progress, result.Notes = first, plan.notes
	if r.DryRun {
		result.State, result.Started, result.Progress.Step = api.JobPlanned, time.Time{}, ""
		return result, nil
	}
	if err := s.start(ctx, plan); err != nil {
		return nil, err
	}
	s.log.Info("Restore started", "backup", plan.manifest.ID, "cluster", plan.manifest.Cluster, "topic", result.Topic)
	if err := cmp.Or(s.node.Change(ctx, plan.bindings...)...); err != nil {
		result.Notes = append(result.Notes, fmt.Sprintf("Not all bindings were restored: %v.", err))
	}
	return result, nil
}

// start records a restore in the metadata. Its parameters and ACLs come first, so that no topic exists without them.
func (s *Service) start(ctx context.Context, p *restorePlan) error {
	if !s.starting.CompareAndSwap(false, true) {
		return errors.New("another restore is starting")
	}
	defer s.starting.Store(false)
	img, err := s.node.LatestImage(ctx)
	if err != nil {
		return err
	}
	if _, _, err := meta.Apply(img, img.Version+1, p.begin); err != nil {
		return err
	}
	changes := img.Parameters.Of(meta.RestoreParameter)
	for i := range changes {
		changes[i].Value = "" // they belong to earlier restores
	}
	changes = append(changes, p.record.with(p.begin.ID, p.missing...))
	if p.offsets {
		changes = append(changes, jsonParameter(meta.PendingOffsetsKey(p.begin.ID), true))
	}
	if err := s.changeParameters(ctx, changes...); err != nil {
		return err
	}
	for part := range slices.Chunk(p.acls, 200) {
		if err := s.node.Change(ctx, meta.SetACLs{Add: part})[0]; err != nil {
			return err
		}
	}
	s.logLosses(p.missing)
	return s.node.Change(ctx, p.begin)[0]
}

func checkRequest(r api.RestoreRequest) error {
	longest := max(len(r.Backup), len(r.Cluster), len(r.Topic), len(r.Queue), len(r.VHost), len(r.As))
	switch {
	case longest > meta.MaxQueueName:
		return fmt.Errorf("a name has at most %d bytes", meta.MaxQueueName)
	case r.Topic != "" && r.Queue != "":
		return errors.New("name either a topic or a queue")
	case r.VHost != "" && r.Queue == "":
		return errors.New("a virtual host applies only to a queue")
	case r.As != "" && r.Topic == "" && r.Queue == "":
		return errors.New("only one topic or queue can be restored under another name")
	case !r.At.IsZero() && r.Backup != "" && r.Backup != api.LatestBackup:
		return errors.New("choose the backup either by its ID or by a time")
	}
	return nil
}

func (s *Service) cancelRestore(ctx context.Context) (*api.Restore, error) {
	r := s.node.Image().Restore
	if !r.Running() {
		return nil, errors.New("no restore is running")
	}
	if err := s.advance(ctx, r, meta.RestoreCancelled); err != nil {
		return nil, err
	}
	return s.watch.describe(s.node.Image().Restore), nil
}

func (s *Service) advance(ctx context.Context, r *meta.Restore, to meta.RestoreState) error {
	return s.node.Change(ctx, meta.AdvanceRestore{ID: r.ID, State: to, At: s.now().UnixMilli()})[0]
}
