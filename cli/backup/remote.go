package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/segment/remote"
)

// RemoteCommand returns the commands of the object store.
func RemoteCommand() *cli.Command {
	return &cli.Command{
		Name: "remote", Usage: "check and manage the object store for backups and tiered topics",
		Subcommands: []*cli.Command{
			remoteStatusCommand(), checkCommand(), initCommand(), takeOverCommand(), releaseCommand(),
		},
	}
}

func remoteStatusCommand() *cli.Command {
	return &cli.Command{
		Name: "status", Usage: "show the health of the object store, what occupies it, and pending uploads",
		Description: `Shows what each broker saw in its last requests. If the store works, it also shows how much
each cluster occupies, which clusters have stopped, which claim objects of this one, and the reverse.

Examples:
   balsa remote status`,
		Flags: base.APIFlags(base.OutputFlag()),
		Action: withAPI(func(c *cli.Context, client api.Client) error {
			s, err := client.Remote(c.Context)
			if err != nil {
				return err
			}
			if s.Location == "" {
				return remote.ErrNotConfigured
			}
			status := withClaims(c, client, s)
			return base.ShowText(c, status, func(w io.Writer) error { return printRemoteStatus(c, w, status) })
		}),
	}
}

func printRemoteStatus(c *cli.Context, w io.Writer, s storeStatus) error {
	for _, f := range operations.DiagnoseRemote(s.RemoteStatus, nil, time.Now(), base.CommandFormatter(c)) {
		fmt.Fprintln(w, base.WrapText(f.Says, base.PageWidth, ""))
		for _, step := range f.Next {
			fmt.Fprintln(w, "  next: "+base.OneLine(step))
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintf(w, "object store %s\n", base.OneLine(s.Location))
	if sweep := s.Sweep; sweep != nil && sweep.Error == "" {
		fmt.Fprintf(w, "last sweep %s: kept %s, deleted %s\n",
			timeText(sweep.Time), humanize.Bytes(sweep.KeptBytes), humanize.Bytes(sweep.DeletedBytes))
	} else if sweep != nil {
		fmt.Fprintf(w, "last sweep %s: %s\n", timeText(sweep.Time), base.OneLine(sweep.Error))
	}
	s.printClaims(w, base.CommandFormatter(c))
	fmt.Fprintln(w)
	var rows [][]string
	for _, b := range s.Brokers {
		state := cmp.Or(b.Cause, "ok")
		if b.Location == "" {
			state = "not configured"
		}
		rows = append(rows, []string{
			strconv.Itoa(int(b.Broker)), state, humanize.Bytes(b.Tiered.Bytes), humanize.Bytes(b.Tiered.PendingBytes),
			strconv.Itoa(b.Tiered.UnreadableCount),
		})
	}
	return base.PrintTable(w, []string{"BROKER", "STATE", "TIERED", "PENDING", "UNREADABLE"}, rows)
}

func checkCommand() *cli.Command {
	return &cli.Command{
		Name: "check", Usage: "test that every broker can use the object store",
		Description: `Every live broker writes a small object, reads the objects of all brokers, and deletes its own.
The command exits with 6 if a step fails, or if the brokers do not use the same store.

Examples:
   balsa remote check`,
		Flags: base.APIFlags(base.OutputFlag()),
		Action: withAPI(func(c *cli.Context, client api.Client) error {
			check, err := client.CheckRemote(c.Context)
			if err != nil {
				return err
			}
			var rows [][]string
			var failed error
			for _, b := range check.Brokers {
				if b.Warning != "" {
					fmt.Fprintf(c.App.ErrWriter, "balsa: warning: on broker %d, %s\n", b.Broker, base.OneLine(b.Warning))
				}
				result := "ok"
				if b.Error != "" {
					result = "cannot " + b.Step + ": " + b.Error
					failed = cmp.Or(failed, base.Errorf(base.ExitUnhealthy, "broker %d %s", b.Broker, base.OneLine(result)))
				}
				rows = append(rows, []string{
					strconv.Itoa(int(b.Broker)), millisText(b.WriteMillis), millisText(b.ReadMillis),
					millisText(b.DeleteMillis), result,
				})
			}
			return errors.Join(base.Show(c, check, []string{"BROKER", "WRITE", "READ", "DELETE", "RESULT"}, rows), failed)
		}),
	}
}

func initCommand() *cli.Command {
	return &cli.Command{
		Name: "init", Usage: "let the cluster use an object store that was emptied or replaced",
		Description: `A cluster writes only to a store that has its marker, and creates the marker automatically only
once. If the marker is missing, first check balsa.remote.url, and that a shared directory is mounted. This command
creates the marker again. It copies nothing: backups and tiered records that the store lacks remain unavailable.

If a copy of the cluster's disks has used the store, this command lets the cluster delete objects again, including
those that only the copy needs.

Examples:
   balsa remote init`,
		Flags: base.APIFlags(base.RemovalFlags()...),
		Action: withAPI(func(c *cli.Context, client api.Client) error {
			const question = "this lets the cluster write to an object store that may lack its backups and tiered records"
			if agreed, err := consent(c, preview{Effect: question}); !agreed {
				return err
			}
			owner, err := client.CreateRemoteMarker(c.Context)
			if err != nil {
				return err
			}
			return base.ShowLine(c, owner, "created the marker of cluster %s in %s", owner.Cluster, owner.Location)
		}),
	}
}

// preview is the output of a dry run.
type preview struct {
	Effect string `json:"effect"`
	*api.TakeOverPlan
}

// consent asks whether a change to the store may proceed. With --dry-run, it only prints the effect.
func consent(c *cli.Context, p preview) (bool, error) {
	if c.Bool("dry-run") {
		return false, base.ShowLine(c, p, "nothing was changed; without --dry-run, %s", p.Effect)
	}
	return base.RequireConsent(c, p.Effect)
}
