package cluster

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/segment"
)

// Limits of a bundle.
const (
	maxBundleBrokers = 100
	bundleParallel   = 4        // number of brokers queried in parallel
	maxBundleFile    = 16 << 20 // size at which each file is truncated
	maxBundleTimeout = 10 * time.Minute
)

// localHTTP is the default HTTP address of a broker.
const localHTTP = "127.0.0.1:9644"

// BundleFiles lists the files that a bundle contains for each broker, and the HTTP path from which each file is
// fetched.
var BundleFiles = []struct{ file, path string }{
	{"healthz.txt", "/healthz"},
	{"readyz.txt", "/readyz"},
	{"config.json", "/v1/config"},
	{"cluster.json", "/v1/cluster"},
	{"metadata.json", "/v1/metadata"},
	{"raft.json", "/v1/raft"},
	{"remote.json", "/v1/remote"},
	{"metrics.txt", "/metrics"},
	{"goroutines.txt", "/v1/goroutines"},
	{"log.txt", "/v1/log"},
}

func DebugCommand() *cli.Command {
	return &cli.Command{
		Name: "debug", Usage: "collect diagnostic information",
		Subcommands: []*cli.Command{{
			Name: "bundle", Usage: "write diagnostics of all brokers to one archive",
			Description: `For each broker, the bundle contains its settings with secrets hidden, its health and status,
the cluster metadata, the Raft state, metrics, goroutine stacks and recent log lines. It contains no records or keys,
but it does contain topic names, topic settings and addresses. Each file is limited to 16 MiB before compression. For a
broker that does not respond, the bundle records the error.

The bundle covers every broker of the cluster at --brokers, or only the brokers in --http. If the broker on this
machine accepts no Kafka clients, for example while it has no controller, the bundle covers only 127.0.0.1:9644.

Examples:
  balsa debug bundle -o bundle.tar.gz
  balsa debug bundle --brokers broker-1:9092 -o bundle.tar.gz
  balsa debug bundle --http broker-1:9644,broker-2:9644 -o bundle.tar.gz
  balsa debug bundle -o - | tar tz`,
			Flags: append(base.ConnectFlags(),
				&cli.StringSliceFlag{Name: "http", Usage: "HTTP addresses of the brokers: `ADDRESS,...`"},
				&cli.StringFlag{
					Name: "output", Aliases: []string{"o"}, Usage: "new `FILE` to write, or - for standard output",
					Required: true,
				},
				&cli.DurationFlag{Name: "timeout", Value: 30 * time.Second, Usage: "time limit for each broker"},
			),
			Action: debugBundle,
		}},
	}
}

// BundleManifest is the table of contents of a bundle.
type BundleManifest struct {
	Version string         `json:"version"` // version of the program that wrote the bundle
	At      time.Time      `json:"at"`
	Brokers []bundleBroker `json:"brokers"`
}

type bundleBroker struct {
	Address string            `json:"address"`
	Folder  string            `json:"folder"`
	Files   map[string]int    `json:"files"` // size in bytes, by file name
	Cut     []string          `json:"cut,omitempty"`
	Errors  map[string]string `json:"errors,omitempty"` // by file name

	content map[string][]byte
}

func debugBundle(c *cli.Context) error {
	timeout := c.Duration("timeout")
	if timeout <= 0 || timeout > maxBundleTimeout {
		return base.Usagef("--timeout must be between 0 and %v", maxBundleTimeout)
	}
	if base.JSONOutput(c) {
		base.Notef(c, "warning: --output names the archive, not a format")
	}
	sources, done, err := bundleSources(c)
	if err != nil {
		return err
	}
	defer done()
	if len(sources) > maxBundleBrokers {
		return base.Usagef("found %d brokers, but a bundle covers at most %d", len(sources), maxBundleBrokers)
	}
	name := c.String("output")
	w := base.Unescaped(c.App.Writer)
	finish := func() error { return nil }
	if name != "-" {
		f, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
		if errors.Is(err, os.ErrExist) {
			return base.Usagef("--output: %s already exists", name)
		}
		if err != nil {
			return base.Usagef("--output: %v", err)
		}
		w, finish = f, f.Close
	}
	answered, err := writeBundle(c.Context, w, sources, timeout)
	if err = errors.Join(err, finish()); err == nil && answered == 0 {
		var addresses []string
		for _, s := range sources {
			addresses = append(addresses, s.address)
		}
		err = base.Errorf(base.ExitUnreachable, "no broker answers at %s", strings.Join(addresses, ", "))
	}
	if err != nil {
		if name != "-" {
			_ = os.Remove(name)
		}
		return err
	}
	if name != "-" {
		fmt.Fprintf(c.App.Writer, "%s: %d of %s answered\n", name, answered, humanize.Plural(len(sources), "broker"))
	}
	return nil
}

// bundleSource is a broker's address and a client for its HTTP API.
type bundleSource struct {
	client  api.Client
	address string
}

// bundleSources returns the brokers in --http, or all brokers of the cluster at --brokers. The returned function closes
// the connections.
func bundleSources(c *cli.Context) (sources []bundleSource, done func(), err error) {
	if !c.IsSet("http") {
		sources, done, err = clusterSources(c)
		if err == nil || base.NamesBrokers(c) || c.Context.Err() != nil || base.ExitCode(err) == base.ExitUsage {
			return sources, done, err
		}
		fmt.Fprintf(c.App.ErrWriter, "balsa: warning: the bundle covers only %s, because the brokers cannot be listed: %v\n", localHTTP, err)
	}
	var addresses []string
	for _, list := range c.StringSlice("http") {
		addresses = append(addresses, config.SplitList(list)...)
	}
	if len(addresses) == 0 {
		addresses = []string{localHTTP}
	}
	a, err := base.ConnectorOf(c)
	if err != nil {
		return nil, nil, err
	}
	for _, address := range addresses {
		client, err := a.HTTPClient(address)
		if err != nil {
			return nil, nil, err
		}
		sources = append(sources, bundleSource{client, address})
	}
	return sources, func() {}, nil
}

func clusterSources(c *cli.Context) (sources []bundleSource, done func(), err error) {
	a, err := base.ConnectorOf(c)
	if err != nil {
		return nil, nil, err
	}
	cl, err := a.Dial(c.Context, api.Timeout)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(c.Context, operations.StatusTimeout)
	defer cancel()
	view, err := operations.ViewNodes(ctx, operations.Client{Kafka: cl})
	if err != nil {
		cl.Close()
		return nil, nil, err
	}
	for _, n := range view.Nodes {
		sources = append(sources, bundleSource{base.Tunnel(cl).At(n.ID), n.Address})
	}
	return sources, cl.Close, nil
}

// writeBundle writes the archive and returns how many brokers answered at all.
func writeBundle(ctx context.Context, w io.Writer, sources []bundleSource, timeout time.Duration) (answered int, err error) {
	zip := gzip.NewWriter(w)
	archive := tar.NewWriter(zip)
	manifest := BundleManifest{Version: base.VersionString(), At: time.Now().UTC()}
	add := func(name string, content []byte) {
		if err != nil {
			return
		}
		if err = archive.WriteHeader(&tar.Header{Name: "balsa-bundle/" + name, Mode: 0o600, Size: int64(len(content)), ModTime: manifest.At}); err == nil {
			_, err = archive.Write(content)
		}
	}
	for some := range slices.Chunk(sources, bundleParallel) { // The files of all brokers together might not fit in memory.
		brokers := make([]bundleBroker, len(some))
		var wg sync.WaitGroup
		for i, source := range some {
			wg.Go(func() { brokers[i] = collectBroker(ctx, source, timeout) })
		}
		wg.Wait()
		for _, b := range brokers {
			if len(b.content) > 0 {
				answered++
			}
			for _, f := range BundleFiles {
				if content, ok := b.content[f.file]; ok {
					add(b.Folder+"/"+f.file, content)
				}
			}
			b.content = nil
			manifest.Brokers = append(manifest.Brokers, b)
		}
	}
	text, jsonErr := json.MarshalIndent(manifest, "", "  ")
	add("manifest.json", append(text, '\n'))
	return answered, errors.Join(err, jsonErr, archive.Close(), zip.Close())
}

// collectBroker fetches the files of one broker in sequence. It records the reason for each missing file in Errors.
func collectBroker(ctx context.Context, source bundleSource, timeout time.Duration) bundleBroker {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	b := bundleBroker{
		Address: source.address, Folder: strings.NewReplacer(":", "_", "[", "", "]", "", "/", "_").Replace(source.address),
		Files: map[string]int{}, Errors: map[string]string{}, content: map[string][]byte{},
	}
	for _, f := range BundleFiles {
		content, status, err := source.client.Raw(ctx, http.MethodGet, f.path, maxBundleFile+1)
		switch {
		case err != nil:
			b.Errors[f.file] = err.Error()
			if ctx.Err() != nil {
				return b
			}
			continue
		// A 503 from /readyz is kept, because its body says why the broker is not ready.
		case status != http.StatusOK && (f.path != "/readyz" || status != http.StatusServiceUnavailable):
			b.Errors[f.file] = fmt.Sprintf("HTTP %d: %.200s", status, content)
			continue
		}
		if len(content) > maxBundleFile {
			content, b.Cut = content[:maxBundleFile], append(b.Cut, f.file)
		}
		b.content[f.file], b.Files[f.file] = content, len(content)
	}
	return b
}

func SegmentCommand() *cli.Command {
	return &cli.Command{
		Name: "segment", Usage: "inspect segment files",
		Subcommands: []*cli.Command{{
			Name: "dump", Usage: "print the entries of a segment file and verify them", ArgsUsage: "FILE...",
			Description: `Prints one line for each entry: record batches, and Raft entries that clients never see. Exits
with 6 if a file is damaged. The file of a running broker may end with an incomplete write.

Examples:
  balsa segment dump balsa-data/topics/orders-0-*/00000000000000000000.log
  balsa segment dump -o json balsa-data/topics/orders-0-*/*.log`,
			Flags:  []cli.Flag{base.OutputFlag()},
			Action: segmentDump,
		}},
	}
}

func segmentDump(c *cli.Context) error {
	damaged := 0
	var failures []error
	for _, name := range c.Args().Slice() {
		sound, err := segment.Dump(c.App.Writer, vfs.OS(), name, base.JSONOutput(c))
		switch {
		case err != nil:
			failures = append(failures, err)
		case !sound:
			damaged++
		}
	}
	if len(failures) == 0 && damaged > 0 {
		return base.Errorf(base.ExitUnhealthy, "%s damaged", humanize.Plural(damaged, "file"))
	}
	return errors.Join(failures...)
}
