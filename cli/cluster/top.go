package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/server"
	"github.com/balsa-broker/balsa/server/kafka"
)

type topicTraffic = kafka.TopicTraffic

func countsOf(t topicTraffic) rates {
	return rates{float64(t.ProducedRecords), float64(t.ProducedBytes), float64(t.FetchedBytes)}
}

func TopCommand() *cli.Command {
	return &cli.Command{
		Name: "top", Usage: "show live traffic of brokers, topics, groups and queues",
		Description: `Shows the records and bytes per second that clients write and read, the offsets per second that
groups commit, consumer lag, and free disk space. Replication traffic is not counted. Queues and clients that a broker
holds back are named above the tables, with the reason.

On a terminal, the display refreshes until you press q. The keys i, o, r and n sort by bytes in, bytes out, records and
name. Without a terminal, the command measures once.

Examples:
  balsa top
  balsa top --interval 10s -o json | jq '.topics[:3]'`,
		Flags: base.ClientFlags(
			&cli.DurationFlag{Name: "interval", Value: 2 * time.Second, Usage: "measure over this `TIME`"},
			&cli.StringFlag{Name: "sort", Value: byIn, Usage: "`ORDER` of the topics: in, out, records or name"},
			base.OutputFlag(),
		),
		Action: func(c *cli.Context) error {
			if order := c.String("sort"); !slices.Contains([]string{byIn, byOut, byRecords, byName}, order) {
				return base.Usagef("--sort must be in, out, records or name, not %q", order)
			}
			if d := c.Duration("interval"); d < 100*time.Millisecond {
				return base.Usagef("--interval must be at least 100ms, not %v", d)
			}
			return base.WithAdmin(c, func(_ context.Context, adm operations.Client) error {
				m := &loadMeter{adm: adm, interval: c.Duration("interval"), command: base.CommandFormatter(c)}
				if !base.JSONOutput(c) && base.IsTerminal(c.App.Writer) && base.IsTerminal(c.App.Reader) {
					return liveTop(c, m)
				}
				l, err := m.once(c.Context)
				if err != nil {
					return err
				}
				l.sort(c.String("sort"))
				return base.ShowText(c, l, func(w io.Writer) error { return printLoad(w, l, 0) })
			})
		},
	}
}

// loadMeter asks the brokers for their counters, and keeps the last answers.
type loadMeter struct {
	adm      operations.Client
	interval time.Duration
	command  func(string) string // formats a suggested command
	last     trafficSample
	queues   map[string]*operations.TopicQueue // by topic, as of the last sample
}

// once measures over one interval.
func (m *loadMeter) once(ctx context.Context) (*ClusterLoad, error) {
	if _, err := m.sample(ctx); err != nil {
		return nil, err
	}
	if retry.Sleep(ctx, m.interval) != nil {
		return nil, context.Cause(ctx)
	}
	return m.sample(ctx)
}

// sample returns the rates since the previous sample.
func (m *loadMeter) sample(ctx context.Context) (*ClusterLoad, error) {
	ctx, cancel := context.WithTimeout(ctx, operations.StatusTimeout)
	defer cancel()
	view, err := operations.ViewNodes(ctx, m.adm)
	if err != nil {
		return nil, err
	}
	r := &operations.Status{}
	r.AddNodes(view.Nodes)
	r.AddDisks(ctx, m.adm)
	sample := trafficSample{}
	var mu sync.Mutex // guards sample and failure
	var failure error
	var wg sync.WaitGroup
	var up []int32
	for _, b := range r.Brokers {
		if !b.Up {
			continue
		}
		up = append(up, b.ID)
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, operations.ControllerWait)
			defer cancel()
			t := &server.Traffic{}
			err := base.Tunnel(m.adm.Kafka).At(b.ID).Get(ctx, "/v1/traffic", t)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failure = err
				return
			}
			sample[b.ID] = t
		})
	}
	holdups := operations.ReadHoldups(ctx, m.adm, up, "")
	wg.Wait()
	if len(sample) == 0 && failure != nil {
		return nil, failure
	}
	l := loadBetween(m.last, sample)
	m.last = sample
	l.Holdups = holdups
	l.findings = operations.HoldupFindings(holdups, m.command)
	m.nameQueues(ctx, l.Queues)
	for _, b := range r.Brokers {
		i := slices.IndexFunc(l.Brokers, func(o brokerLoad) bool { return o.ID == b.ID })
		if i < 0 {
			i = len(l.Brokers)
			l.Brokers = append(l.Brokers, brokerLoad{ID: b.ID})
		}
		l.Brokers[i].State, l.Brokers[i].DiskSpace = b.State(), b.DiskSpace
	}
	slices.SortFunc(l.Brokers, func(a, b brokerLoad) int { return int(a.ID - b.ID) })
	return l, nil
}

// nameQueues fills in the name and virtual host of each queue. It looks up only the queues that are new since the last
// sample.
func (m *loadMeter) nameQueues(ctx context.Context, queues []queueLoad) {
	var unknown []string
	for _, q := range queues {
		if _, asked := m.queues[q.Queue]; !asked {
			unknown = append(unknown, q.Queue)
		}
	}
	names := base.QueuesOfTopics(ctx, m.adm, unknown)
	for i := range queues {
		q := &queues[i]
		names[q.Queue] = cmp.Or(names[q.Queue], m.queues[q.Queue])
		if own := names[q.Queue]; own != nil {
			q.Name, q.VHost = own.Name, own.VHost
		}
	}
	m.queues = names
}

// label is the queue's own name, followed by its virtual host unless that is the default one.
func (q *queueLoad) label() string {
	if q.Name != "" && q.VHost != meta.DefaultVHost {
		return q.Name + " (" + q.VHost + ")"
	}
	return cmp.Or(q.Name, q.Queue)
}

// printHoldups prints what the brokers hold back, followed by a blank line, and returns the number of lines. It uses at
// most half of the height; 0 means no limit.
func printHoldups(w io.Writer, l *ClusterLoad, height int) int {
	var text strings.Builder
	printFindings(&text, l.findings)
	lines := slices.Collect(strings.Lines(text.String()))
	if room := max(height/2-1, 0); height > 0 && len(lines) > room {
		lines = lines[:room]
		if room > 0 {
			lines[room-1] = "... cluster status shows all that is held back\n"
		}
	}
	if len(lines) == 0 {
		return 0
	}
	fmt.Fprintln(w, strings.Join(lines, ""))
	return len(lines) + 1
}

// printLoad prints the holdups, tables of brokers, topics and groups, and a table of queues if there are any. Together
// they use at most `height` lines; 0 means no limit.
func printLoad(w io.Writer, l *ClusterLoad, height int) error {
	used := printHoldups(w, l, height)

	type table struct {
		header []string
		rows   [][]string
	}
	tables := []table{
		{header: []string{"BROKER", "STATE", "RECORDS/S", "IN/S", "OUT/S", "FREE"}},
		{header: []string{"TOPIC", "RECORDS/S", "IN/S", "OUT/S"}},
		{header: []string{"GROUP", "MEMBERS", "COMMITTED/S", "LAG"}},
		{header: []string{"QUEUE", "PUBLISHED/S", "SETTLED/S", "READY", "UNACKNOWLEDGED", "CONSUMERS"}},
	}
	add := func(i int, row ...string) { tables[i].rows = append(tables[i].rows, row) }
	for _, b := range l.Brokers {
		row := []string{strconv.Itoa(int(b.ID)), b.State, "-", "-", "-", b.FreeText()}
		if b.Measured {
			copy(row[2:], b.columns())
		}
		add(0, row...)
	}
	for _, t := range l.Topics {
		add(1, append([]string{t.Topic}, t.columns()...)...)
	}
	backlogs := slices.ContainsFunc(l.Groups, func(g groupLoad) bool { return g.GroupBacklog != nil })
	if backlogs {
		tables[2].header = append(tables[2].header, "RETRYING", "DEAD")
	}
	for _, g := range l.Groups {
		lag := operations.TotalLagText(g.Lag, g.Unknown)
		row := []string{g.Group, strconv.Itoa(g.Members), countText(g.Committed), lag}
		if g.GroupBacklog != nil {
			row = append(row, strconv.FormatInt(g.Retrying, 10), strconv.FormatInt(g.DeadLetters, 10))
		} else if backlogs {
			row = append(row, "-", "-")
		}
		add(2, row...)
	}
	for _, q := range l.Queues {
		add(3, q.label(), countText(q.Published), countText(q.Settled), strconv.FormatInt(q.Ready, 10), strconv.FormatInt(q.Held, 10), strconv.Itoa(q.Consumers))
	}
	if len(l.Queues) == 0 {
		tables = tables[:3]
	}
	need := make([]int, len(tables))
	for i := range tables {
		need[i] = len(tables[i].rows)
	}
	rows := allocateLines(height-used-2*len(tables)+1, need...) // Tables have headers, and blank lines between them.
	for i, t := range tables {
		if i > 0 {
			fmt.Fprintln(w)
		}
		if height > 0 {
			t.rows = t.rows[:rows[i]]
		}
		if err := base.PrintTable(w, t.header, t.rows); err != nil {
			return err
		}
	}
	return nil
}

// allocateLines gives each table the lines that it needs. If there are too few lines, the tables share them equally.
func allocateLines(lines int, need ...int) []int {
	got := make([]int, len(need))
	for ; lines > 0; lines-- {
		least := -1
		for i := range need {
			if got[i] < need[i] && (least < 0 || got[i] < got[least]) {
				least = i
			}
		}
		if least < 0 {
			break
		}
		got[least]++
	}
	return got
}

func (r *rates) columns() []string {
	return []string{countText(r.Records), humanize.Bytes(int64(r.In)), humanize.Bytes(int64(r.Out))}
}

func countText(perSecond float64) string {
	return strings.TrimSuffix(strconv.FormatFloat(perSecond, 'f', 1, 64), ".0")
}
