package queue

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/server/admin/management"
)

func DefinitionsCommand() *cli.Command {
	return &cli.Command{
		Name:        "definitions",
		Usage:       "export and import queues, exchanges, bindings, policies and users in RabbitMQ's format",
		Subcommands: []*cli.Command{definitionsExportCommand(), definitionsImportCommand()},
	}
}

func definitionsExportCommand() *cli.Command {
	return &cli.Command{
		Name: "export", Usage: "print definitions in RabbitMQ's JSON format",
		Description: `The export contains no messages, and no exclusive queues, because those belong to a connection.
Users are exported with their permissions but without their passwords, and links with theirs hidden.

Examples:
  balsa definitions export > definitions.json
  balsa definitions export --vhost app`,
		Flags: base.APIFlags(
			&cli.StringFlag{
				Name: "vhost", Aliases: []string{"V"}, DefaultText: "all", Usage: "export only this `VHOST`",
			},
		),
		Action: func(c *cli.Context) error {
			all, err := base.CallAPI(c, func(client api.Client) (json.RawMessage, error) {
				return client.Definitions(c.Context, c.String("vhost"))
			})
			if err != nil {
				return base.ReplaceNotFound(err, noVHost(c.String("vhost")))
			}
			return base.PrintJSON(c.App.Writer, all)
		},
	}
}

func definitionsImportCommand() *cli.Command {
	return &cli.Command{
		Name: "import", Usage: "create everything in a definitions file", ArgsUsage: "FILE",
		Description: `FILE is the JSON output of rabbitmqctl export_definitions or balsa definitions export, or - for
standard input. Existing queues and exchanges are left unchanged, while users, policies and permissions are replaced.
Shovels and federation links start at once. If an entry cannot be imported, the command reports it, imports the rest,
and exits with 1.

Users keep their RabbitMQ passwords for the PLAIN mechanism, and their permissions still apply. If the file would
replace the password of an existing user, give that user more access, or delete messages through a policy, the command
asks before it imports anything. --dry-run lists these changes, and the names that are in use. It does not validate the
other entries.

To import beside what is there, use --rename-vhost and --user-prefix. With --members-of, the users can use only that
virtual host, and the tag administrator lets them administer only that one.

Examples:
  balsa definitions import definitions.json --dry-run
  balsa definitions import definitions.json
  balsa definitions import app.json --vhost app
  balsa definitions import b.json --rename-vhost /=team-b --user-prefix b- --members-of team-b --dry-run`,
		Flags: base.APIFlags(&cli.StringFlag{
			Name: "vhost", Aliases: []string{"V"}, Usage: "`VHOST` for entries that specify none",
			DefaultText: "the one that the file was exported from, or /",
		},
			&cli.StringSliceFlag{Name: "rename-vhost", Usage: "import a virtual host under another name: `OLD=NEW`"},
			&cli.StringFlag{Name: "user-prefix", Usage: "put `PREFIX` before the name of each user"},
			&cli.StringFlag{Name: "members-of", Usage: "make the users members of `VHOST`, given by its new name"},
			base.YesFlag(), base.DryRunFlag(), base.OutputFlag()),
		Action: func(c *cli.Context) error {
			parts, err := readDefinitions(c, c.Args().First())
			if err != nil {
				return err
			}
			return importDefinitions(c, parts)
		},
	}
}

func readDefinitions(c *cli.Context, file string) (management.Definitions, error) {
	b, err := base.ReadDocument(c, file)
	if err != nil {
		return nil, base.Usagef("%v", err)
	}
	parts, err := management.ParseDefinitions(b)
	if err != nil {
		return nil, base.Usagef("%s is not a definitions file: %v", file, err)
	}
	return parts, nil
}

// Limits of one import request. The entry limit keeps each request fast. The size limit is needed because the Kafka
// port accepts at most 512 KiB.
const (
	ImportBatchEntries = 200
	importBatchBytes   = 448 << 10
)

// definitionsImport sends a definitions file in batches and collects the result of each entry.
type definitionsImport struct {
	client api.Client
	vhost  string // for entries that specify none; empty means the default

	refused management.Refused
	noted   map[string]bool
	renames bool

	Taken map[string]int `json:"taken"` // number of imported entries, by list
	management.ImportReport
}

func importDefinitions(c *cli.Context, parts management.Definitions) error {
	i := &definitionsImport{
		vhost: c.String("vhost"), Taken: map[string]int{}, refused: management.Refused{}, noted: map[string]bool{},
		NotTaken: []string{}, Skipped: []string{}, Notes: []string{},
	}
	parts, err := i.rename(c, parts)
	if err != nil {
		return err
	}
	proceed := false
	err = base.WithAPI(c, func(o api.Client) (err error) {
		i.client = o
		if proceed, err = i.confirm(c, parts); !proceed {
			return err
		}
		return i.run(c.Context, parts)
	})
	if err != nil || !proceed {
		return base.ReplaceNotFound(err,
			fmt.Sprintf("there is no virtual host %s; balsa vhost create creates it", i.vhost))
	}
	for _, line := range i.Skipped {
		fmt.Fprintln(c.App.ErrWriter, "balsa: skipped "+line)
	}
	for _, line := range i.Notes {
		fmt.Fprintln(c.App.ErrWriter, "balsa: "+line)
	}
	if base.JSONOutput(c) {
		err = base.PrintJSON(c.App.Writer, i)
	} else {
		_, err = fmt.Fprintln(c.App.Writer, i.summary())
	}
	if len(i.NotTaken) > 0 {
		err = errors.Join(err, base.Errorf(base.ExitFailed, "not imported:\n  %s", strings.Join(i.NotTaken, "\n  ")))
	}
	return err
}

func (i *definitionsImport) summary() string {
	var counts []string
	for _, list := range []string{"vhosts", "policies", "exchanges", "queues", "bindings"} {
		counts = append(counts, fmt.Sprintf("%d %s", i.Taken[list], list))
	}
	for _, list := range []string{"users", "permissions", "parameters"} {
		if i.Taken[list] > 0 {
			counts = append(counts, fmt.Sprintf("%d %s", i.Taken[list], list))
		}
	}
	return "created or already present: " + strings.Join(counts, ", ")
}

func (i *definitionsImport) run(ctx context.Context, parts management.Definitions) error {
	var original string
	_ = json.Unmarshal(parts["original_vhost_name"], &original) // Only an export of one virtual host has this field.
	if i.vhost == "" && original != "" {
		if _, err := i.client.CreateVHost(ctx, original); err != nil {
			return err
		}
		i.vhost = original
		i.Notes = append(i.Notes, "the file is an export of virtual host "+original+" and is imported there; --vhost chooses another one")
	}
	rest := maps.Clone(parts)
	maps.DeleteFunc(rest, func(name string, _ json.RawMessage) bool { return slices.Contains(management.DefinitionLists, name) })
	for _, name := range base.SortedKeys(rest) {
		if rest.IsComment(name) {
			i.Skipped = append(i.Skipped, fmt.Sprintf("%.100s: this field is unknown and has no definitions", name))
		} else if encodedSize(rest[name]) > importBatchBytes {
			i.NotTaken = append(i.NotTaken, fmt.Sprintf("%s: it is larger than the limit of %d bytes", name, importBatchBytes))
		} else if _, err := i.send(ctx, 0, map[string]any{name: rest[name]}); err != nil {
			return err
		}
	}

	// Links come last, because they would declare the queues that they miss.
	parts = maps.Clone(parts)
	var links json.RawMessage
	parts["parameters"], links = management.SplitLinks(parts["parameters"])
	links = management.MoveLinks(links, cmp.Or(original, i.vhost), i.vhost)

	// The broker applies the policies of one request together. Operator policies are among the parameters.
	together := policiesFitTogether(parts)
	for _, list := range management.DefinitionLists {
		var err error
		switch {
		case together && list == "policies":
			err = i.sendTogether(ctx, parts, "policies", "parameters")
		case together && list == "parameters":
		default:
			err = i.sendList(ctx, list, parts[list])
		}
		if err != nil {
			return err
		}
	}
	return i.sendList(ctx, "parameters", links)
}

// policiesFitTogether reports whether one request can carry all policies and operator policies of a file.
func policiesFitTogether(parts management.Definitions) bool {
	return encodedSize(parts["policies"])+encodedSize(parts["parameters"]) <= importBatchBytes
}

// sendTogether imports several whole lists with one request.
func (i *definitionsImport) sendTogether(ctx context.Context, parts management.Definitions, lists ...string) error {
	body, counts := map[string]any{}, map[string]int{}
	for _, list := range lists {
		if entries := i.entriesOf(list, parts[list]); len(entries) > 0 {
			body[list], counts[list] = entries, len(entries)
		}
	}
	if len(body) == 0 {
		return nil
	}

	notTaken, skipped := len(i.NotTaken), len(i.Skipped)
	if _, err := i.send(ctx, 0, body); err != nil {
		return err
	}

	// Each line of the report begins with the name of its list.
	for list, count := range counts {
		for _, line := range slices.Concat(i.NotTaken[notTaken:], i.Skipped[skipped:]) {
			if strings.HasPrefix(line, list) {
				count--
			}
		}
		i.Taken[list] += count
	}
	return nil
}

func (i *definitionsImport) entriesOf(list string, raw json.RawMessage) (entries []json.RawMessage) {
	if raw != nil && json.Unmarshal(raw, &entries) != nil {
		i.NotTaken = append(i.NotTaken, list+": it is not a list")
	}
	return entries
}

// encodedSize returns the size of a value in a request, after compaction and escaping.
func encodedSize(value json.RawMessage) int {
	b, _ := json.Marshal(value) // The value is known to be valid JSON.
	return len(b) + 1
}

// batchSize returns how many of the first entries fit into one request. It is 0 if the first one is too large.
func batchSize(entries []json.RawMessage) (n int) {
	for size := 0; n < min(len(entries), ImportBatchEntries); n++ {
		size += encodedSize(entries[n])
		if size > importBatchBytes {
			break
		}
	}
	return n
}

// check returns the reason why an entry is not sent to the broker, or nil.
func (i *definitionsImport) check(list string, entry json.RawMessage) error {
	if encodedSize(entry) > importBatchBytes {
		return fmt.Errorf("it is larger than the limit of %d bytes", importBatchBytes)
	}
	return i.refused.Check(list, entry, i.vhostOf)
}

func (i *definitionsImport) vhostOf(named string) string {
	return cmp.Or(named, i.vhost, meta.DefaultVHost)
}

func (i *definitionsImport) sendList(ctx context.Context, list string, raw json.RawMessage) error {
	entries := i.entriesOf(list, raw)
	if batchSize(entries) < len(entries) {
		management.SortPolicies(list, entries)
	}
	for total := len(entries); len(entries) > 0; {
		first := total - len(entries)
		if err := i.check(list, entries[0]); err != nil {
			i.NotTaken = append(i.NotTaken, management.EntryName(list, first, entries[0])+": "+err.Error())
			i.refused.Add(list, entries[0], i.vhostOf)
			entries = entries[1:]
			continue
		}

		// A batch ends before the next entry that is not sent.
		n := batchSize(entries)
		unsent := func(entry json.RawMessage) bool { return i.check(list, entry) != nil }
		if at := slices.IndexFunc(entries[:n], unsent); at > 0 {
			n = at
		}
		left, err := i.send(ctx, first, map[string]any{list: entries[:n]})
		if err != nil {
			return err
		}
		i.Taken[list] += n - left
		entries = entries[n:]
	}
	return nil
}

// send imports one part of the file, and returns how many of its entries were not imported. The argument `first` is the
// index that the part's first entry has in its list.
func (i *definitionsImport) send(ctx context.Context, first int, body map[string]any) (left int, err error) {
	var report management.ImportReport
	path := fmt.Sprintf("%s?report=true&keep-vhosts=true&change-users=true&first-index=%d",
		api.DefinitionsPath(i.vhost), first)
	_, err = i.client.Do(ctx, http.MethodPost, path, body, &report)
	i.NotTaken = append(i.NotTaken, report.NotTaken...)
	maps.Copy(i.refused, report.Refused)
	i.Skipped = append(i.Skipped, report.Skipped...)
	for _, note := range report.Notes {
		if !i.noted[note] { // Several requests can find the same tie of policies.
			i.noted[note] = true
			i.Notes = append(i.Notes, note)
		}
	}
	return len(report.NotTaken) + len(report.Skipped), err
}
