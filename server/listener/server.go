// Package listener is the entry point of every client connection. It accepts connections, applies the connection
// limits, runs the TLS handshake, detects the protocol, and hands the connection to that protocol's front end. It also
// owns what the front ends share: client quotas, and the memory budget for input that clients have only partly sent.
//
// docs/design/listener.md explains the design.
package listener

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/quota"
)

// Local is the name of the listener whose clients have every permission and are exempt from connection limits. The file
// mode of its socket decides who may connect. The colon keeps the name from colliding with a configured listener.
const Local = ":local"

// Link is the listener's name for the connections of the broker's own shovels and federation links. They have the
// identity of the link's owner, and need no login.
const Link = ":link"

// Options of a Server. Guard is required. The other zero values apply the default limits, without quotas.
type Options struct {
	Config func() *config.Broker // the configuration in force
	Image  func() *meta.Image    // the newest metadata, which holds the quotas
	Guard  *auth.Guard           // has the certificates, and knows which listeners use TLS and SASL
	Memory *memory.Budget
	Logger *slog.Logger
	// Now and After are the clock of the quotas.
	Now   func() time.Time
	After func(time.Duration) <-chan time.Time
}

// Server holds the limits that all client ports of a broker share. All methods are safe for concurrent use.
type Server struct {
	o      Options
	quotas *quota.Quotas
	budget *budget

	clients connectionCount // open connections of all ports except HTTP
	logins  loginLimiter    // connections that have not authenticated yet
	held    atomic.Int32    // connections that are kept waiting because their address is over its connection rate

	anonymous      anonymousConns
	onProbation    atomic.Int32 // see probation
	receiveBuffers receiveBuffers
}

// New returns a Server without ports. Listen and RunHTTP add them.
func New(o Options) *Server {
	if o.Config == nil {
		defaults := config.Default()
		o.Config = func() *config.Broker { return defaults }
	}
	if o.Image == nil {
		empty := meta.NewImage()
		o.Image = func() *meta.Image { return empty }
	}
	if o.Guard == nil {
		panic("listener: Options.Guard is missing") // A default would turn TLS and authentication off.
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.After == nil {
		o.After = time.After
	}
	if o.Memory == nil {
		o.Memory = memory.NewBudget(memory.Unlimited)
	}
	largest := func() int64 { return min(o.Config().PartialInputMaxBytes(), o.Memory.LargestInput()) }
	o.Memory.Input.SetCeiling(o.Config().PartialInputMaxBytes())
	return &Server{o: o, quotas: quota.New(o.Image, o.Config, o.Now, o.Logger), budget: newBudget(&o.Memory.Input, largest)}
}

// Quotas returns the client quotas. A user has one quota for all protocols together.
func (s *Server) Quotas() *quota.Quotas { return s.quotas }

// Connections returns the number of connections that count against max.connections.
func (s *Server) Connections() int { return s.clients.count() }

// PartialInputBytes returns how much of the budget for partial input is in use.
func (s *Server) PartialInputBytes() int64 { return s.budget.inUse() }

// Collectors returns the metrics of the server.
func (s *Server) Collectors() []prometheus.Collector {
	opts := func(name, help string) prometheus.Opts {
		return prometheus.Opts{Namespace: "balsa", Subsystem: "listener", Name: name, Help: help}
	}
	return []prometheus.Collector{
		prometheus.NewGaugeFunc(
			prometheus.GaugeOpts(opts("connections", "Open client connections except HTTP, which count against max.connections.")),
			func() float64 { return float64(s.Connections()) }),
		prometheus.NewGaugeFunc(
			prometheus.GaugeOpts(opts("partial_input_bytes", "Memory for requests, messages and AMQP transactions that clients have partly sent.")),
			func() float64 { return float64(s.PartialInputBytes()) }),
		prometheus.NewCounterFunc(
			prometheus.CounterOpts(opts("evictions_total", "Connections closed because they held memory that others needed: partly sent input, or unread messages.")),
			func() float64 { return float64(s.budget.evictions.Load()) }),
	}
}
