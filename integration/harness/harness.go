// Package harness runs clusters of real balsa processes for the integration tests and for verify. Brokers run on
// loopback, in containers, or in network namespaces whose links can be cut. Tests can kill, stop, freeze and restart
// them.
package harness

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Options configure a cluster. Only Nodes and Dir are required.
type Options struct {
	Nodes int
	Dir   string // the parent of the data directories and logs
	// Net puts each broker into its own network namespace. If it is nil, the brokers use loopback ports.
	Net *Network
	// Containers, if set, runs each broker in a container.
	Containers *Containers
	// Set has KEY=VALUE settings for every broker. They override those in the environment variable BALSA_SET.
	Set []string
	// Racks has the rack of each broker, in order. It may be nil.
	Racks []string
	// Env is added to every broker's environment.
	Env []string
	// Binary is the balsa binary. The default is the one that Build returns.
	Binary string
	// Listeners has the names of the Kafka listeners, all on loopback. The first one uses Node.KafkaAddr. If Listeners
	// is nil, each broker has a single listener.
	Listeners []string
	// RocketMQ gives each broker its own ports for RocketMQ clients. Without it, brokers compete for the default ports.
	RocketMQ bool
	// GRPC adds a port for the clients of RocketMQ 5. It needs RocketMQ, and a binary that has that protocol.
	GRPC bool
	// Launcher, if set, starts each broker's process, also after a restart.
	Launcher Launcher

	secured bool // set by Secure
}

// Cluster is a set of brokers that were started together.
type Cluster struct {
	Nodes []*Node
	o     Options
	team  *Team // set if the cluster is a team of another process's brokers

	mu     sync.Mutex
	moved  map[string]*Node // brokers by their former Kafka addresses
	dialer net.Dialer
}

// Node is one broker. It keeps its addresses and its data directory across restarts.
type Node struct {
	ID                                           int
	Dir                                          string
	KafkaAddr, ClusterAddr, GossipAddr, HTTPAddr string
	Log                                          string // the broker's log file, which is kept across restarts
	// NameServerAddr and GatewayAddr are the addresses for RocketMQ clients, if Options.RocketMQ is set.
	NameServerAddr, GatewayAddr string
	GRPCAddr                    string // if Options.GRPC is set
	// Listeners maps each name in Options.Listeners, except the first, to its address.
	Listeners map[string]string
	// Wrap is an optional command line that precedes the binary, such as strace.
	Wrap []string
	// Binary overrides the cluster's binary from the next Start on.
	Binary string
	// Set has KEY=VALUE settings that override the cluster's from the next Start on.
	Set []string

	c    *Cluster
	args []string
	mu   sync.Mutex
	cmd  *exec.Cmd
	done chan struct{}

	controlGroup string // the directory that Confine has created
}

// New prepares a cluster without starting it.
func New(o Options) (*Cluster, error) {
	if o.Binary == "" {
		bin, err := Build()
		if err != nil {
			return nil, err
		}
		o.Binary = bin
	}
	if InTeam() && !o.secured { // A secured cluster can be prepared in a team, but not started.
		return nextTeam(o)
	}
	c := &Cluster{o: o, moved: map[string]*Node{}, dialer: net.Dialer{Timeout: time.Second}}
	for i := range o.Nodes {
		if _, err := c.Add(i + 1); err != nil {
			return nil, err
		}
	}
	for _, n := range c.Nodes {
		if o.Nodes > 1 {
			n.args = append(n.args, "--bootstrap-expect", strconv.Itoa(o.Nodes), "--join", c.joinList(n))
		}
	}
	return c, nil
}

// Attach returns a Cluster for brokers that the caller runs, given their Kafka and HTTP addresses. The Cluster supports
// clients, loads and Node.WaitReady, but cannot start or stop the brokers.
func Attach(kafka, http []string) *Cluster {
	c := &Cluster{o: Options{Nodes: len(kafka)}, dialer: net.Dialer{Timeout: time.Second}}
	for i := range kafka {
		c.Nodes = append(c.Nodes, &Node{ID: i + 1, KafkaAddr: kafka[i], HTTPAddr: http[i], c: c})
	}
	return c
}

// Add prepares another broker. A broker that is added after New joins the existing cluster and never bootstraps a new
// one.
func (c *Cluster) Add(id int) (*Node, error) {
	n := &Node{ID: id, c: c, Dir: filepath.Join(c.o.Dir, fmt.Sprintf("broker-%d", id))}
	n.Log = n.Dir + ".log"
	if err := os.MkdirAll(n.Dir, 0o755); err != nil {
		return nil, err
	}
	if err := n.NewAddresses(); err != nil {
		return nil, err
	}
	if err := n.addListeners(); err != nil {
		return nil, err
	}
	if err := n.addRocketMQPorts(); err != nil {
		return nil, err
	}
	if i := len(c.Nodes); i < len(c.o.Racks) {
		n.args = append(n.args, "--set", "broker.rack="+c.o.Racks[i])
	}
	late := len(c.Nodes) >= c.o.Nodes
	c.mu.Lock()
	c.Nodes = append(c.Nodes, n)
	c.mu.Unlock()
	if late {
		n.args = append(n.args, "--join", c.joinList(n))
	}
	return n, nil
}

// Remove forgets a broker that has left the cluster and was stopped.
func (c *Cluster) Remove(gone *Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Nodes = slices.DeleteFunc(c.Nodes, func(n *Node) bool { return n == gone })
}

func (c *Cluster) joinList(n *Node) string {
	var peers []string
	for _, p := range c.Nodes {
		if p != n {
			peers = append(peers, p.GossipAddr)
		}
	}
	return strings.Join(peers, ",")
}

// Rejoin updates every broker's --join list to the current addresses of the others, for its next start.
func (c *Cluster) Rejoin() {
	for _, n := range c.Nodes {
		for i, a := range n.args {
			if a == "--join" {
				n.args[i+1] = c.joinList(n)
			}
		}
	}
}

// NewAddresses gives a stopped broker new addresses. The harness's clients still reach it at its old Kafka address, as
// if that were a DNS name.
func (n *Node) NewAddresses() error {
	if n.c.o.Net != nil {
		var host string
		var err error
		if n.KafkaAddr == "" {
			host, err = n.c.o.Net.Host(n.ID)
		} else {
			host, err = n.c.o.Net.Move(n.ID)
		}
		if err != nil {
			return err
		}
		n.setAddresses(host+":9092", host+":9192", host+":9193", host+":9644")
		return nil
	}
	if n.c.o.Containers != nil {
		host := n.c.o.Containers.host(n.ID)
		n.setAddresses(host+":9092", host+":9192", host+":9193", host+":9644")
		return nil
	}
	p, err := FreePorts(4)
	if err != nil {
		return err
	}
	at := func(i int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(p[i])) }
	n.setAddresses(at(0), at(1), at(2), at(3))
	return nil
}

// addListeners finds ports for all listeners except the first.
func (n *Node) addListeners() error {
	if len(n.c.o.Listeners) < 2 {
		return nil
	}
	names := n.c.o.Listeners[1:]
	ports, err := FreePorts(len(names))
	if err != nil {
		return err
	}
	n.Listeners = map[string]string{}
	for i, name := range names {
		n.Listeners[name] = net.JoinHostPort("127.0.0.1", strconv.Itoa(ports[i]))
	}
	return nil
}

// listen returns the value for --kafka-listen.
func (n *Node) listen() string {
	names := n.c.o.Listeners
	secured := slices.Contains(n.c.o.Env, "BALSA_SECURE="+n.c.o.SecureDir())
	if len(names) == 0 && (secured || strings.Contains(n.KafkaAddr, "://")) {
		return n.KafkaAddr
	}
	if len(names) == 0 { // A new cluster is open to other machines only if it says so.
		return "PLAINTEXT://" + n.KafkaAddr
	}
	all := []string{names[0] + "://" + n.KafkaAddr}
	for _, name := range names[1:] {
		all = append(all, name+"://"+n.Listeners[name])
	}
	return strings.Join(all, ",")
}

func (n *Node) setAddresses(kafka, cluster, gossip, http string) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	if n.KafkaAddr != "" {
		n.c.moved[n.KafkaAddr] = n
	}
	n.KafkaAddr, n.ClusterAddr, n.GossipAddr, n.HTTPAddr = kafka, cluster, gossip, http
}

// dial connects a client. It redirects a broker's former address to its current one.
func (c *Cluster) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c.mu.Lock()
	for _, n := range c.Nodes {
		if n.KafkaAddr == addr {
			c.mu.Unlock()
			return c.dialer.DialContext(ctx, network, addr)
		}
	}
	if n := c.moved[addr]; n != nil {
		addr = n.KafkaAddr
	}
	c.mu.Unlock()
	return c.dialer.DialContext(ctx, network, addr)
}

// Start starts every broker and waits until all are ready.
func (c *Cluster) Start(ctx context.Context) error {
	if c.team != nil {
		return nil
	}
	for _, n := range c.Nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	return c.WaitReady(ctx)
}

// WaitReady waits until every running broker is ready.
func (c *Cluster) WaitReady(ctx context.Context) error {
	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		if err := n.WaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Bootstrap lists the Kafka addresses of all brokers.
func (c *Cluster) Bootstrap() []string {
	var out []string
	for _, n := range c.Nodes {
		out = append(out, n.KafkaAddr)
	}
	return out
}

// Addresses returns every broker's address for the named listener, which must be in Options.Listeners.
func (c *Cluster) Addresses(listener string) []string {
	if listener == c.o.Listeners[0] {
		return c.Bootstrap()
	}
	var out []string
	for _, n := range c.Nodes {
		out = append(out, n.Listeners[listener])
	}
	return out
}

// Node returns the broker with the given ID, or nil.
func (c *Cluster) Node(id int32) *Node {
	for _, n := range c.Nodes {
		if n.ID == int(id) {
			return n
		}
	}
	return nil
}

// Close kills all running brokers, and removes their control groups.
func (c *Cluster) Close() {
	for _, n := range c.Nodes {
		if n.Running() {
			_ = n.Resume()
			_ = n.Kill()
		}
		if n.controlGroup != "" {
			_ = os.Remove(n.controlGroup)
		}
	}
}

func (c *Cluster) httpClient() *http.Client {
	return &http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
}
