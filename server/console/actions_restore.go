package console

import (
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func restoreActions() []*action {
	const section, list = "operations", "backups"
	return []*action{
		{
			name: "restore", section: section, list: list, title: "Restore from a backup", verb: "Restore",
			prepare: restore,
			fields: []field{
				{name: "backup", label: "Backup", help: "Empty: the newest backup that has the topic or queue."},
				{name: "cluster", label: "Cluster that made it", help: "Needed only for the backup of another cluster."},
				{
					name: "topic", label: "Only the topic",
					help: "Without a selection, everything is restored into this cluster, which must be empty.",
				},
				{name: "queue", label: "Only the queue"},
				{name: "vhost", label: "Virtual host", help: "Of the topic or queue. Alone: all that it has."},
				{name: "as", label: "New name", help: "Empty: the original name, which must not be in use."},
				{
					name: "allow-partial", label: "Accept losses", choices: []string{"no", "yes"},
					help: "Restores what is left of a partial or damaged backup, like --allow-partial.",
				},
			},
		},
		{
			name: "cancel-restore", section: section, list: list, title: "Cancel the restore",
			verb: "Cancel the restore", dismiss: "Let the restore continue", danger: true, prepare: cancelRestore,
		},
		{
			name: "resume-restored", section: section, list: list, title: "End the hold after a restore",
			verb: "Resume", danger: true, prepare: resumeRestored,
			fields: []field{
				{name: "topic", label: "Only the topic", help: "Without a topic or a queue, all are resumed."},
				{name: "queue", label: "Only the queue"},
				{name: "vhost", label: "Virtual host", help: "Of the topic or queue. Alone: all that it has."},
			},
		},
	}
}

func restore(v *visit, in url.Values) (*Change, error) {
	request := api.RestoreRequest{
		Backup: strings.TrimSpace(in.Get("backup")), Cluster: strings.TrimSpace(in.Get("cluster")),
		Topic: in.Get("topic"), Queue: in.Get("queue"), VHost: in.Get("vhost"), As: in.Get("as"), DryRun: true,
		AllowPartial: in.Get("allow-partial") == "yes",
	}
	flags := flagsOf(in, "cluster", "topic", "queue", "vhost", "as")
	if request.AllowPartial {
		flags = append(flags, "--allow-partial")
	}
	plan, err := v.adm.API().Restore(v.ctx, request)
	if err != nil {
		return nil, err
	}
	// The confirmation must restore the backup that the preview has shown.
	in.Set("backup", plan.Backup)
	request.Backup, request.DryRun = plan.Backup, false
	c := &Change{
		Says: fmt.Sprintf("Restore %s as of %s UTC: %s, %s.", operations.RestoreSubject(plan),
			plan.BackupTime.UTC().Format(time.DateTime), humanize.Plural(plan.Progress.Partitions, "partition"),
			humanize.Bytes(plan.Progress.Bytes)),
		Command: v.command("backup restore", []string{plan.Backup}, append(flags, "--wait")...),
		back:    link("backups"),
		do: func() (string, error) {
			_, err := v.adm.API().Restore(v.ctx, request)
			return "The restore has started. It continues when you close this page.", err
		},
	}
	c.dependsOn(c.Says)
	for _, note := range plan.Notes {
		if strings.HasPrefix(note, "Warning: ") {
			c.Warnings = append(c.Warnings, note)
			continue
		}
		c.Columns = []string{"Note"}
		c.row(note)
	}
	return c, nil
}

func cancelRestore(v *visit, _ url.Values) (*Change, error) {
	plan, err := v.adm.API().PlanCancel(v.ctx)
	if err != nil {
		return nil, err
	}
	return &Change{
		Says: "End the running restore, and delete " + operations.RestoreSubject(plan) + ".", Warnings: plan.Notes,
		Command: v.command("backup restore", nil, "--cancel"), back: link("backups"),
		do: func() (string, error) {
			_, err := v.adm.API().CancelRestore(v.ctx)
			return "The restore was cancelled.", err
		},
	}, nil
}

func resumeRestored(v *visit, in url.Values) (*Change, error) {
	request := api.ResumeRequest{Topic: in.Get("topic"), Queue: in.Get("queue"), VHost: in.Get("vhost"), DryRun: true}
	plan, err := v.adm.API().ResumeRestored(v.ctx, request)
	if err != nil {
		return nil, err
	}
	const namesShown = 10
	var warnings []string
	if len(plan.Skipped) > 0 {
		warnings = []string{"These queues stay on hold until you name them: " + humanize.List(plan.Skipped, namesShown) + "."}
	}
	if len(plan.Topics) == 0 {
		return nil, operations.Invalid("%s", strings.Join(append([]string{"nothing to resume"}, warnings...), ". "))
	}
	request.DryRun = false
	c := &Change{
		Says:     "Let records and the offsets of idle groups expire in " + humanize.List(plan.Topics, namesShown) + ".",
		Command:  v.command("backup resume", nil, flagsOf(in, "topic", "queue", "vhost")...),
		Warnings: warnings, back: link("backups"),
		do: func() (string, error) {
			_, err := v.adm.API().ResumeRestored(v.ctx, request)
			return "The hold has ended.", err
		},
	}
	c.dependsOn(plan.Topics)
	for _, e := range plan.Effects {
		c.Columns = []string{"Topic", "Effect"}
		c.row(e.Topic, e.Effect)
	}
	return c, nil
}
