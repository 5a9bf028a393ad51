package console

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
)

// maxTroubled bounds the unhealthy partitions and replicas that the overview lists.
const maxTroubled = 20

// Overview describes the health of the cluster.
type Overview struct {
	// Level is the severity of the worst finding: well, warning or trouble.
	Level string `json:"level"`
	// Diagnosis has the findings of `balsa cluster status`, the worst first.
	Diagnosis       []operations.Finding `json:"diagnosis"`
	Cluster         string               `json:"cluster_id"`
	Controller      int32                `json:"controller"` // -1 if there is none
	Topics          int                  `json:"topics"`
	Partitions      int                  `json:"partitions"`
	Leaderless      int                  `json:"leaderless"`
	UnderReplicated int                  `json:"under_replicated"`
	Reassigning     int                  `json:"reassigning"`

	Brokers  []BrokerLoad                `json:"brokers"`
	Rates    api.Rates                   `json:"rates"` // summed over the brokers that responded
	Curves   api.RateHistory             `json:"curves"`
	Queues   *api.Backlog                `json:"queues,omitempty"`
	Troubled []operations.Partition      `json:"troubled,omitempty"`
	Damaged  []operations.DamagedReplica `json:"damaged,omitempty"`
	Stuck    []operations.StuckGroup     `json:"stuck_groups,omitempty"`
	Holdups  []api.Holdups               `json:"holdups,omitempty"`
}

// BrokerLoad is a broker with its load.
type BrokerLoad struct {
	operations.Broker
	Rates       *api.Rates `json:"rates"` // nil if the broker did not respond
	Connections int        `json:"connections"`
}

// DiskUsed returns the used fraction of the disk.
func (b BrokerLoad) DiskUsed() float64 {
	if b.FreeBytes == nil || b.DiskBytes == nil {
		return 0
	}
	return math.Round(100-100*float64(*b.FreeBytes)/float64(*b.DiskBytes)) / 100
}

func readOverview(v *visit) (*Overview, error) {
	s, err := v.status()
	if err != nil {
		return nil, err
	}
	s.Diagnose(time.Now(), "balsa", v.complete)
	o := &Overview{
		Level: "well", Diagnosis: s.Diagnosis, Cluster: s.Cluster, Controller: s.Controller, Topics: s.Topics, Partitions: s.Partitions,
		Leaderless: len(s.Leaderless), UnderReplicated: len(s.UnderReplicated), Reassigning: len(s.Reassigning),
		Damaged: s.Damaged[:min(len(s.Damaged), maxTroubled)], Stuck: s.Stuck[:min(len(s.Stuck), maxTroubled)],
		Holdups: s.Holdups,
	}
	for i, f := range o.Diagnosis {
		if f.Start { // `balsa cluster status` omits this hint, because it prints the brokers itself
			o.Diagnosis[i].Next = slices.Insert(f.Next, 1, "see in a shell which brokers are down: "+v.complete("cluster nodes"))
		}
	}
	o.addSilent(s)
	slices.SortStableFunc(o.Diagnosis, func(a, b operations.Finding) int { return severity(b) - severity(a) })
	o.Level = []string{"well", "warning", "trouble"}[severity(o.Diagnosis[0])]
	troubled := s.Troubled()
	o.Troubled = troubled[:min(len(troubled), maxTroubled)]
	for _, b := range s.Brokers {
		load := BrokerLoad{Broker: b}
		if i := slices.IndexFunc(s.Pulses, func(p *api.Pulse) bool { return p.Broker == b.ID }); i >= 0 {
			load.Rates, load.Connections = &s.Pulses[i].Rates, s.Pulses[i].Connections
			o.add(s.Pulses[i])
		}
		o.Brokers = append(o.Brokers, load)
	}
	return o, nil
}

// addSilent warns of brokers that are considered up but did not respond. A frozen broker is considered up for some
// seconds, and the overview must not report a healthy cluster during that time.
func (o *Overview) addSilent(s *operations.Status) {
	if !s.Healthy || len(s.Pulses) == 0 {
		return
	}
	for _, b := range s.Brokers {
		if b.Up && !slices.ContainsFunc(s.Pulses, func(p *api.Pulse) bool { return p.Broker == b.ID }) {
			o.Diagnosis = slices.DeleteFunc(o.Diagnosis, func(f operations.Finding) bool { return f.Well })
			o.Diagnosis = append(o.Diagnosis, operations.Finding{
				Says:    fmt.Sprintf("Broker %d has not answered the console. It is very busy, has just stopped, or has an older version.", b.ID),
				Warning: true,
			})
		}
	}
}

func severity(f operations.Finding) int {
	switch {
	case f.Trouble:
		return 2
	case f.Warning:
		return 1
	}
	return 0
}

func (o *Overview) add(p *api.Pulse) {
	o.Rates.Add(p.Rates)
	if p.Backlog != nil {
		o.Queues = o.Queues.Plus(*p.Backlog)
	}
	if c, sum := p.Curves, o.Curves; c != nil {
		o.Curves = api.RateHistory{
			RecordsIn: addSeries(sum.RecordsIn, c.RecordsIn), BytesIn: addSeries(sum.BytesIn, c.BytesIn),
			BytesOut: addSeries(sum.BytesOut, c.BytesOut), Delivered: addSeries(sum.Delivered, c.Delivered),
		}
	}
}

// mayDescribe returns an error if the visitor lacks Describe on the cluster. Such a user would see only part of the
// cluster and could mistake it for the whole.
func (v *visit) mayDescribe() error { return v.local("/v1/access", new(api.AccessStatus)) }

// status collects the same data as `balsa cluster status`. If this broker does not serve clients, it returns the
// broker's local view instead.
func (v *visit) status() (*operations.Status, error) {
	if err := v.mayDescribe(); err != nil {
		return nil, err
	}
	if v.serves() {
		return operations.ReadHealth(v.ctx, v.adm)
	}
	known := api.ClusterStatus{Controller: -1} // keeps this value if the cluster node has not started yet
	if err := v.local("/v1/cluster?local=false", &known); err != nil {
		return nil, err
	}
	s := operations.StatusOf(&known)
	s.Safety = &api.Safety{Unknown: "this broker does not serve clients"}
	return s, nil
}

// HeldQueues returns the queues and topics that Holdups names, each once.
func (o *Overview) HeldQueues() (list []api.Held) {
	for _, g := range o.Holdups {
		for _, q := range g.Queues {
			q.Seconds = 0
			if len(list) < maxTroubled && !slices.Contains(list, q) {
				list = append(list, q)
			}
		}
	}
	return list
}

// DiskFull reports whether the disk of any live broker is full.
func (o *Overview) DiskFull() bool {
	return slices.ContainsFunc(o.Brokers, func(b BrokerLoad) bool { return b.Up && b.DiskFull })
}

// lead splits a text into its first sentence, for a headline, and the rest.
func lead(text string) [2]string {
	if first, rest, ok := strings.Cut(text, ". "); ok {
		return [2]string{first + ".", rest}
	}
	return [2]string{text}
}
