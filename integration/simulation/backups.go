//go:build linux

package simulation

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/segment/remote"
)

// This file has an operator's requests about backups.

// request runs an operator's request at a random broker.
func request[T any](c *Cluster, f func(context.Context, *Process) (T, error)) (result T, err error) {
	p := c.Brokers[c.intN(len(c.Brokers))].Process()
	if p == nil {
		return result, errors.New("the broker is down")
	}
	ctx, cancel := context.WithTimeout(context.Background(), api.Timeout)
	defer cancel()
	return f(ctx, p)
}

func (c *Cluster) backupStatus() (*api.BackupStatus, error) {
	return request(c, func(ctx context.Context, p *Process) (*api.BackupStatus, error) { return p.Backups.Status(ctx) })
}

// runJob starts a backup or a verification and waits until it has ended, as the commands do.
func (c *Cluster) runJob(start func(context.Context, *Process) (*api.BackupJob, error)) (*api.BackupJob, error) {
	job, err := request(c, start)
	if err != nil {
		return nil, err
	}
	err = c.wait(recoveryLimit, func() error {
		status, err := c.backupStatus()
		if err != nil {
			return err
		}
		if job = status.Job(job.ID); job != nil && !job.Ended() {
			return fmt.Errorf("the job does not end: %+v", *job)
		}
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case job == nil:
		return nil, errors.New("the controller has changed")
	case job.State != api.JobDone:
		return nil, fmt.Errorf("the %s has failed: %s %+v", job.Kind, job.Error, job.Problems)
	}
	return job, nil
}

// BackUp makes one backup. It returns an error unless the backup is complete.
func (c *Cluster) BackUp() (*api.Backup, error) {
	job, err := c.runJob(func(ctx context.Context, p *Process) (*api.BackupJob, error) { return p.Backups.Create(ctx) })
	if err != nil {
		return nil, err
	}
	if !job.Backup.Complete() {
		return nil, fmt.Errorf("the backup is partial: %+v", job.Backup.Missing)
	}
	return job.Backup, nil
}

// Restore starts to restore a whole backup, and waits until the restore is done.
func (c *Cluster) Restore(id string) error {
	return c.wait(2*recoveryLimit, func() error {
		status, err := c.backupStatus()
		switch {
		case err != nil:
			return err
		case status.Restore == nil: // also if the response to an earlier request was lost
			_, err := request(c, func(ctx context.Context, p *Process) (*api.Restore, error) {
				return p.Backups.Restore(ctx, api.RestoreRequest{Backup: id})
			})
			return errors.Join(err, errors.New("the restore has not begun"))
		case status.Restore.State != api.JobDone:
			return fmt.Errorf("the restore does not end: %+v", *status.Restore)
		}
		return nil
	})
}

// SweepAndVerify makes a last backup, and lets all objects outlive the grace period. It takes over the objects of the
// given clusters, and deletes what nothing refers to. The backup must then still be valid. The cluster must have no
// faults and no load, and must make no further backups, because it believes that the objects are still new.
func (c *Cluster) SweepAndVerify(takeOver ...string) (swept remote.Swept, err error) {
	var last *api.Backup
	for _, step := range []struct {
		name string
		run  func(context.Context, *Process) error
	}{
		{"disable backups", func(ctx context.Context, p *Process) error {
			never := map[string]*string{"balsa.backup.interval.ms": new("-1")}
			return p.Node.Admin.AlterConfigs(ctx, admin.ResourceBroker, "", never, false)
		}},
		{"back up", func(context.Context, *Process) (err error) {
			if last, err = c.BackUp(); err == nil {
				time.Sleep(time.Minute) // The last uploads end.
				c.o.Bucket.Age(remote.Grace)
			}
			return err
		}},
		{"take over", func(ctx context.Context, p *Process) error {
			for _, id := range takeOver {
				if _, err := p.StoreMaintenance.TakeOver(ctx, id, false); err != nil {
					return err
				}
			}
			return nil
		}},
		{"sweep", func(ctx context.Context, p *Process) (err error) {
			swept, err = p.StoreMaintenance.Sweep(ctx)
			return err
		}},
		{"verify", func(context.Context, *Process) error {
			_, err := c.runJob(func(ctx context.Context, p *Process) (*api.BackupJob, error) {
				return p.Backups.Verify(ctx, last.ID)
			})
			return err
		}},
	} {
		err := c.wait(recoveryLimit, func() error {
			_, err := request(c, func(ctx context.Context, p *Process) (any, error) { return nil, step.run(ctx, p) })
			return err
		})
		if err != nil {
			return swept, fmt.Errorf("%v: %s: %w", c.Now(), step.name, err)
		}
	}
	return swept, nil
}
