package backup

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func restoreCommand() *cli.Command {
	return &cli.Command{
		Name: "restore", Usage: "restore a cluster, a virtual host, a topic or a queue from a backup",
		ArgsUsage: "[BACKUP]",
		Description: `Without a selection, it restores everything into an empty cluster of any size. Start that
cluster with the balsa.remote.url of the original one. With --topic or --queue, it restores one topic or queue into the
running cluster. A restore never overwrites anything: use --as if the name is taken.

With only --vhost, it restores that virtual host into the running cluster: its topics, queues, exchanges, schemas and
group offsets. If it is missing or empty, its users, ACLs, quotas and policies return too.

BACKUP is an ID from balsa backup list. The default is the newest suitable backup, or with --at the newest one that is
not newer than that time. A restore continues after restarts of the brokers.

Topics and queues whose restored records could expire are on hold until you run balsa backup resume.

A restore is refused if this cluster requires no login or enforces less than the original one. If a user exists with
another password than in the backup, --passwords must say which one applies.

With --allow-partial, the partitions that a partial backup lacks are empty, and the records in missing or damaged
objects are given up. The restore then reads the backup once more, and names the lost offsets. Transactions that overlap
them may be incomplete, and a queue may deliver acknowledged messages again.

Examples:
   balsa backup restore --dry-run
   balsa backup restore --at 2h --wait
   balsa backup restore --topic orders --as orders-old --wait
   balsa backup restore --queue mails --vhost shop --wait
   balsa backup restore --vhost shop --dry-run
   balsa backup restore --cancel`,
		Flags: base.APIFlags(
			&cli.StringFlag{Name: "at", Usage: "use the state at `TIME`, such as 2h (ago) or 2026-01-31T12:00:00Z"},
			&cli.StringFlag{Name: "cluster", Usage: "use a backup of the cluster with this `ID`"},
			&cli.StringFlag{Name: "topic", Usage: "restore only the topic with this `NAME`"},
			&cli.StringFlag{Name: "queue", Usage: "restore only the queue with this `NAME`"},
			&cli.StringFlag{Name: "vhost", Usage: "restore only `VHOST`, or the topic or queue in it"},
			&cli.StringFlag{Name: "as", Usage: "give the topic or queue another `NAME`"},
			&cli.BoolFlag{Name: "allow-partial", Usage: "restore what is left of a partial or damaged backup"},
			&cli.BoolFlag{Name: "allow-weaker-security", Usage: "restore even if more clients can read the records"},
			&cli.StringFlag{Name: "passwords", Usage: "`WHICH` password an existing user gets: backup or cluster"},
			&cli.BoolFlag{Name: "no-hold", Usage: "let retention, TTLs and forwarding apply at once"},
			&cli.BoolFlag{Name: "cancel", Usage: "end the restore of a topic or queue, and delete it if it has no new records"},
			base.YesFlag(), base.DryRunFlag(), waitFlag(), timeoutFlag(), base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			if c.Bool("cancel") {
				if c.Args().Present() || slices.ContainsFunc(selectors, c.IsSet) {
					return base.Usagef("--cancel ends the running restore, and cannot be combined with a selection")
				}
				return withAPI(cancelRestore)(c)
			}
			request, err := restoreRequest(c)
			if err != nil {
				return err
			}
			return base.WithAPI(c, func(client api.Client) error { return restore(c, client, request) })
		},
	}
}

// selectors are the flags that select what is restored.
var selectors = []string{"at", "cluster", "topic", "queue", "vhost", "as"}

func restoreRequest(c *cli.Context) (r api.RestoreRequest, err error) {
	for _, name := range selectors {
		// An unset shell variable must not turn the restore of a topic into that of the cluster.
		if c.IsSet(name) && c.String(name) == "" {
			return r, base.Usagef("--%s is empty; check whether a shell variable is unset", name)
		}
	}
	r = api.RestoreRequest{
		Backup: c.Args().First(), Cluster: c.String("cluster"),
		Topic: c.String("topic"), Queue: c.String("queue"), VHost: c.String("vhost"), As: c.String("as"),
		AllowPartial: c.Bool("allow-partial"), DryRun: c.Bool("dry-run"), NoHold: c.Bool("no-hold"),
		AllowWeakerSecurity: c.Bool("allow-weaker-security"), Passwords: c.String("passwords"),
	}
	switch {
	case strings.Contains(r.Backup, "://"):
		return r, base.Usagef("BACKUP is an ID, not a URL; the brokers read the store in their balsa.remote.url")
	case r.Topic != "" && r.Queue != "":
		return r, base.Usagef("--topic and --queue cannot be combined")
	case r.As != "" && r.Topic == "" && r.Queue == "":
		return r, base.Usagef("--as needs --topic or --queue")
	case r.Passwords != "" && r.Passwords != api.PasswordsOfBackup && r.Passwords != api.PasswordsOfCluster:
		return r, base.Usagef("--passwords is %s or %s", api.PasswordsOfBackup, api.PasswordsOfCluster)
	case c.IsSet("at") && r.Backup != "" && r.Backup != api.LatestBackup:
		return r, base.Usagef("--at and a backup's ID cannot be combined")
	case c.IsSet("at"):
		r.At, err = base.ReadTime(c, "at", c.String("at"))
	}
	return r, err
}

func restore(c *cli.Context, client api.Client, request api.RestoreRequest) error {
	r, err := client.Restore(c.Context, request)
	if err != nil {
		return err
	}
	if !base.JSONOutput(c) {
		printRestorePlan(c.App.Writer, r)
	}
	switch {
	case request.DryRun:
		return base.ShowLine(c, r, "nothing was changed")
	case !c.Bool("wait"):
		return base.ShowLine(c, r, "follow it with %s", followCommand(c))
	}
	s, err := follow(c, client, func(s *api.BackupStatus) (string, error) {
		switch now := s.Restore; {
		case now != nil && now.ID == r.ID && now.State != api.JobRunning:
			return "", nil
		case now != nil && now.ID == r.ID:
			return restoreText(now), nil
		case now != nil && now.Started.After(r.Started):
			return "", errors.New("the restore has ended, and another one has started since")
		}
		return "starting", nil
	})
	if base.ExitCode(err) == base.ExitRefused && request.Passwords == api.PasswordsOfBackup {
		return fmt.Errorf("%w. The restore continues; follow it with the restored password and %s",
			err, followCommand(c))
	}
	if err != nil {
		return err
	}
	s.Restore.Notes = r.Notes
	if s.Restore.State != api.JobDone {
		return showFailure(c, s.Restore, fmt.Errorf("the restore was %s", s.Restore.State))
	}
	if s.Restore.LostCount == 0 {
		return base.ShowLine(c, s.Restore, "restored %s", operations.RestoreSubject(r))
	}
	return base.ShowText(c, s.Restore, func(w io.Writer) error {
		fmt.Fprintf(w, "restored %s, except for %s:\n", base.OneLine(operations.RestoreSubject(r)), lostText(s.Restore))
		return printProblems(w, s.Restore.Lost, s.Restore.LostCount)
	})
}

func lostText(r *api.Restore) string {
	return humanize.Plural(r.LostCount, "lost part") + " of the backup"
}

func printRestorePlan(w io.Writer, r *api.Restore) {
	verb := "restoring"
	if r.State == api.JobPlanned {
		verb = "would restore"
	}
	plan := fmt.Sprintf("%s %s as of %s from backup %s: %s, %s",
		verb, operations.RestoreSubject(r), timeText(r.BackupTime), r.Backup,
		humanize.Plural(r.Progress.Partitions, "partition"), humanize.Bytes(r.Progress.Bytes))
	fmt.Fprintln(w, base.OneLine(plan))
	for _, note := range r.Notes {
		fmt.Fprintln(w, "note: "+base.OneLine(note))
	}
}

// restoreText describes the progress of a running restore, with the first reason why it is held up.
func restoreText(r *api.Restore) string {
	text := operations.BackupProgressText(r.Progress)
	if len(r.Problems) > 0 {
		p := r.Problems[0]
		if p.Topic == "" {
			return text + "; retrying: " + p.Problem
		}
		text += fmt.Sprintf("; retrying %s:%d: %s", p.Topic, p.Partition, p.Problem)
	}
	return text
}

func cancelRestore(c *cli.Context, client api.Client) error {
	plan, err := client.PlanCancel(c.Context)
	if err != nil {
		return err
	}
	effect := strings.Join(append([]string{"this deletes " + operations.RestoreSubject(plan)}, plan.Notes...), ". ")
	if c.Bool("dry-run") {
		result := map[string]any{"dry_run": true, "effect": effect, "validated": true}
		return base.ShowLine(c, result, "nothing was changed; without --dry-run, %s", effect)
	}
	if ok, err := base.ConfirmEffects(c, effect); !ok {
		return err
	}
	r, err := client.CancelRestore(c.Context)
	if err != nil {
		return err
	}
	sentences := append([]string{operations.RestoreSubject(r)}, r.Notes...)
	return base.ShowLine(c, r, "cancelled the restore of %s", strings.Join(sentences, ". "))
}
