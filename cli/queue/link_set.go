package queue

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/textfile"
)

// linkStartTime is how long link set waits for the first attempts to connect. A broker gives one up after 10 s.
const linkStartTime = 15 * time.Second

func linkSetCommand() *cli.Command {
	return &cli.Command{
		Name: "set", Usage: "create or replace a shovel or an upstream", ArgsUsage: "NAME [KEY=VALUE...]",
		Description: `The keys are those of RabbitMQ's dynamic shovels and federation upstreams. The definition may also
be JSON, as for rabbitmqctl set_parameter. Use --file to keep passwords out of the command line. A URI without a host,
such as amqp:// or amqp:///VHOST, means this cluster, where the link has your permissions.

An upstream has links only when a policy selects it with the key federation-upstream. The command waits until the links
have connected. If they cannot, it says why and exits with 6, and they keep trying.

Examples:
  balsa link set orders src-uri=amqp://app:secret@rabbit-1 src-queue=orders dest-uri=amqp:// dest-queue=orders
  balsa link set orders --file shovel.json --dry-run
  balsa link set east --kind upstream uri=amqps://app:secret@rabbit-1 max-hops=2
  balsa link set coasts --kind upstream-set upstream=east upstream=west`,
		Flags: managementFlags(
			linkKindFlag(),
			&cli.StringFlag{Name: "file", Usage: "read the definition as JSON from `FILE`; - is standard input"},
			&cli.BoolFlag{Name: "no-wait", Usage: "do not wait until the links have connected"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only check the definition"},
			base.OutputFlag(),
		),
		Action: linkSet,
	}
}

func linkSet(c *cli.Context) error {
	d, err := namedLink(c, c.Args().First())
	if err != nil {
		return err
	}
	if d.Value, err = linkValue(c, d.Component); err != nil {
		return err
	}

	// Store the definition.
	result := struct {
		Name   string     `json:"name"`
		Status string     `json:"status"`
		Links  []api.Link `json:"links"`
	}{Name: d.Name, Status: "would be set", Links: []api.Link{}}
	err = base.WithAPI(c, func(client api.Client) error {
		if c.Bool("dry-run") {
			return client.CheckLinkDefinition(c.Context, d)
		}
		created, err := client.SetLinkDefinition(c.Context, d)
		result.Status = map[bool]string{true: "created", false: "replaced"}[created]
		return err
	})
	if err != nil {
		return base.ReplaceNotFound(err, noVHost(d.VHost))
	}

	// Report how its links have started.
	if !c.Bool("dry-run") && !c.Bool("no-wait") {
		if result.Links, err = awaitLinks(c, d); err != nil {
			return fmt.Errorf("%s was %s, but its state cannot be read: %w", d.Name, result.Status, err)
		}
	}
	err = base.ShowText(c, result, func(w io.Writer) error {
		if _, err := fmt.Fprintln(w, base.OneLine(d.Name+": "+result.Status)); err != nil || len(result.Links) == 0 {
			return err
		}
		return printLinks(w, result.Links)
	})
	if err != nil {
		return err
	}
	return failingLinks(result.Links)
}

// linkValue returns the definition that the arguments or the file give. Its errors quote no value.
func linkValue(c *cli.Context, component string) (json.RawMessage, error) {
	args := c.Args().Tail()
	if c.IsSet("file") == (len(args) > 0) {
		return nil, base.Usagef("link set: give the definition either as KEY=VALUE arguments or with --file")
	}

	// Read JSON.
	var text []byte
	if c.IsSet("file") {
		var err error
		if text, err = base.ReadDocument(c, c.String("file")); err != nil {
			return nil, base.Usagef("%v", err)
		}
	} else if first := strings.TrimSpace(args[0]); len(args) == 1 && strings.IndexAny(first, "{[") == 0 {
		text = []byte(first)
	}
	if c.IsSet("file") || text != nil {
		var value json.RawMessage
		if err := json.Unmarshal(text, &value); err != nil {
			return nil, base.Usagef("link set: the definition is not JSON: %v", textfile.WithLocation(text, err))
		}
		return value, nil
	}

	// Read pairs.
	var pairs [][2]string
	for i, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		if !ok || key == "" || strings.Contains(key, "://") {
			return nil, base.Usagef("link set: argument %d after the name is not KEY=VALUE", i+1)
		}
		pairs = append(pairs, [2]string{key, value})
	}
	return operations.LinkValue(component, pairs), nil
}

// awaitLinks returns the links of a definition once none of them is starting, or after linkStartTime.
func awaitLinks(c *cli.Context, d api.LinkDefinition) ([]api.Link, error) {
	key := meta.ParameterKey{Component: d.Component, Name: d.Name}
	deadline, pause := time.Now().Add(linkStartTime), retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	for {
		links, err := readLinks(c)
		if err != nil {
			return nil, err
		}

		// A member may have named its virtual host "/".
		links = slices.DeleteFunc(links, func(l api.Link) bool {
			key.VHost = l.VHost
			return l.Definition() != key
		})
		isStarting := func(l api.Link) bool { return l.State == api.LinkStarting || l.State == api.LinkUnknown }
		if !slices.ContainsFunc(links, isStarting) || time.Now().After(deadline) {
			return links, nil
		}
		if err := pause.Wait(c.Context); err != nil {
			return nil, err
		}
	}
}
