package backup

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	// The pause between two polls doubles, so that a short job ends quickly and a long one prints few lines.
	firstPoll, lastPoll = 50 * time.Millisecond, 2 * time.Second
	// outageTimeout is how long a wait tolerates failed requests, for example while a controller is elected.
	outageTimeout = time.Minute
	// maxStarts is how often a job is started, if changes of the controller keep ending it.
	maxStarts = 5
)

func waitFlag() cli.Flag {
	return &cli.BoolFlag{Name: "wait", Usage: "wait for completion, and show the progress and the time left"}
}

func timeoutFlag() cli.Flag {
	return &cli.DurationFlag{
		Name: "timeout", Usage: "stop waiting after this time, while the work continues; 0 waits forever",
	}
}

// followCommand returns the command line that waits for the work in progress.
func followCommand(c *cli.Context) string { return base.CommandFormatter(c)("backup status --wait") }

// follow polls the status of the backups until progress returns "" or an error, and returns the last status. It prints
// each new text of progress on standard error.
func follow(
	c *cli.Context, client api.Client, progress func(*api.BackupStatus) (string, error),
) (*api.BackupStatus, error) {
	ctx, cancel := base.WithTimeLimit(c, "timeout")
	defer cancel()
	shown, heard := "", time.Now()
	for pause := (retry.Backoff{Min: firstPoll, Max: lastPoll}); ; {
		s, err := client.BackupStatus(ctx)
		switch {
		case err == nil:
			heard = time.Now()
			line, err := progress(s)
			if line == "" || err != nil {
				return s, err
			}
			if line != shown && !base.JSONOutput(c) {
				fmt.Fprintln(c.App.ErrWriter, base.OneLine(line))
				shown = line
			}
		case ctx.Err() == nil && (time.Since(heard) > outageTimeout || base.ExitCode(err) == base.ExitRefused):
			return nil, err
		}
		if pause.Wait(ctx) == nil {
			continue
		}
		if c.Context.Err() != nil {
			return nil, context.Cause(c.Context)
		}
		return nil, base.Errorf(base.ExitFailed, "not finished after %v; the work continues: %s",
			c.Duration("timeout"), followCommand(c))
	}
}

// runJob starts a backup or a verification, and waits until it has ended. Jobs live in the controller's memory, so it
// starts the job again if the controller has changed.
func runJob(
	c *cli.Context, client api.Client, start func(context.Context) (*api.BackupJob, error),
) (*api.BackupJob, error) {
	job, err := start(c.Context)
	if err != nil && !interrupted(c, err) {
		return nil, err
	}
	starts := 1
	_, err = follow(c, client, func(s *api.BackupStatus) (string, error) {
		if job != nil {
			job = s.Job(job.ID)
		}
		if job != nil && job.State != api.JobCancelled {
			return jobText(job), nil
		}
		if starts == maxStarts {
			return "", fmt.Errorf("the controller changed %d times before the work was complete", starts)
		}
		starts++
		var err error
		if job, err = start(c.Context); err != nil && !interrupted(c, err) {
			return "", err
		}
		return "the controller has changed; starting again", nil
	})
	return job, err
}

// interrupted reports whether a request has failed because a broker has, so that another broker may serve it. With
// --http, the command has no other broker to connect to.
func interrupted(c *cli.Context, err error) bool {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Status == http.StatusServiceUnavailable || strings.HasPrefix(e.Reason, api.NoController)
	}
	return base.ExitCode(err) == base.ExitUnreachable && c.String("http") == ""
}

// jobText describes the progress of a job. It is empty if the job has ended.
func jobText(job *api.BackupJob) string {
	switch {
	case job.Ended():
		return ""
	case job.State == api.JobQueued:
		return "queued"
	}
	return operations.BackupProgressText(job.Progress)
}
