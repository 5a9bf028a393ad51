package peers

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit/conda"
)

const rabbitMQVersion = "4.2.5"

// RabbitMQOptions configure a cluster of RabbitMQ.
type RabbitMQOptions struct {
	Dir        string   // the parent of the data directories and logs
	Nodes      int      // 0 means three
	Management bool     // the nodes also run the management plugin
	Plugins    []string // further plugins
	Settings   []string // further lines for each node's configuration file
	// Launcher, if set, starts each node. Its cluster address is the port of Erlang's distribution.
	Launcher harness.Launcher
}

// RabbitMQ is a running cluster of RabbitMQ. The user is guest, with the password guest.
type RabbitMQ struct {
	*Cluster

	o       RabbitMQOptions
	scripts string   // the directory of RabbitMQ's commands
	env     []string // of all processes
}

// StartRabbitMQ is like NewRabbitMQ with the default settings.
func StartRabbitMQ(ctx context.Context, dir string, management bool) (*Cluster, error) {
	r, err := NewRabbitMQ(ctx, RabbitMQOptions{Dir: dir, Management: management})
	if err != nil {
		return nil, err
	}
	return r.Cluster, nil
}

// InstallRabbitMQ installs RabbitMQ and Erlang, and returns their directory.
func InstallRabbitMQ(ctx context.Context) (string, error) {
	return conda.Install(ctx, "rabbitmq-server=="+rabbitMQVersion)
}

// NewRabbitMQ starts the nodes of RabbitMQ, and returns when all have joined.
func NewRabbitMQ(ctx context.Context, o RabbitMQOptions) (*RabbitMQ, error) {
	prefix, err := InstallRabbitMQ(ctx)
	if err != nil {
		return nil, err
	}
	if o.Dir, err = filepath.Abs(o.Dir); err != nil {
		return nil, err
	}

	// Avoid the wrapper scripts in bin. They change to the installation directory, where a killed node would leave its
	// dump file.
	r := &RabbitMQ{
		Cluster: &Cluster{Version: "RabbitMQ " + rabbitMQVersion + " on Erlang " + conda.Version(prefix, "erlang")},
		o:       o, scripts: filepath.Join(prefix, "lib", "rabbitmq", "sbin"),
	}
	r.launcher = o.Launcher
	if err = r.prepare(ctx, filepath.Join(prefix, "bin")); err == nil {
		err = r.AddNodes(ctx, cmp.Or(o.Nodes, nodes))
	}
	if err != nil {
		r.Close()
		return nil, fmt.Errorf("start RabbitMQ: %w", err)
	}
	return r, nil
}

// prepare provides what all nodes share. The argument bin is the directory of Erlang's commands.
func (r *RabbitMQ) prepare(ctx context.Context, bin string) error {
	dir := r.o.Dir
	ports, err := harness.FreePorts(1)
	if err != nil {
		return err
	}
	enabled := slices.Clone(r.o.Plugins)
	if r.o.Management {
		enabled = append(enabled, "rabbitmq_management")
	}
	plugins := "[" + strings.Join(enabled, ",") + "].\n"
	for name, text := range map[string]string{"plugins": plugins, ".erlang.cookie": rand.Text()} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			return err
		}
	}
	r.env = append(os.Environ(), "HOME="+dir, "PATH="+bin+string(os.PathListSeparator)+os.Getenv("PATH"),
		"ERL_EPMD_ADDRESS=127.0.0.1", "ERL_EPMD_PORT="+strconv.Itoa(ports[0]),
		"RABBITMQ_CONF_ENV_FILE="+os.DevNull, "RABBITMQ_LOG_BASE="+dir,
		"RABBITMQ_ENABLED_PLUGINS_FILE="+filepath.Join(dir, "plugins"),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-kernel inet_dist_use_interface {127,0,0,1}",
		// This variable makes the start script exec the Erlang VM, so that our child process is the node itself.
		"RUNNING_UNDER_SYSTEMD=true")

	// Start Erlang's port mapper (epmd) here. Otherwise the first node would start it as a daemon that outlives the
	// cluster.
	epmd, err := r.start(r.in(exec.Command(filepath.Join(bin, "epmd"))), filepath.Join(dir, "epmd.log"))
	if err != nil {
		return err
	}
	return epmd.waitListening(ctx, loopback(ports[0]))
}

// Restart kills the node with an index, and starts it again with its data. It returns when the node listens.
func (r *RabbitMQ) Restart(ctx context.Context, index int) (err error) {
	n := r.Nodes[index]
	if err := n.Kill(); err != nil {
		return err
	}
	server := exec.Command(n.cmd.Path)
	server.Dir, server.Env = n.cmd.Dir, n.cmd.Env
	if n.Process, err = r.start(server, n.log); err != nil {
		return err
	}
	return n.waitListening(ctx, n.Addr)
}

// in gives a command the cluster's directory and environment, and further variables.
func (r *RabbitMQ) in(cmd *exec.Cmd, more ...string) *exec.Cmd {
	cmd.Dir, cmd.Env = r.o.Dir, slices.Concat(r.env, more)
	return cmd
}

// AddNodes starts further nodes, and returns when they have joined. All earlier nodes must be running.
func (r *RabbitMQ) AddNodes(ctx context.Context, count int) error {
	for range count {
		if err := r.addNode(ctx); err != nil {
			return err
		}
	}

	out, err := output(r.in(exec.CommandContext(ctx, filepath.Join(r.scripts, "rabbitmqctl"),
		"--node", "rabbit1@localhost", "--quiet", "eval", "length(rabbit_nodes:list_running()).")))
	if err == nil && !slices.Contains(strings.Split(string(out), "\n"), strconv.Itoa(len(r.Nodes))) {
		err = fmt.Errorf("expected %d running nodes, but rabbitmqctl reports: %s", len(r.Nodes), out)
	}
	return err
}

func (r *RabbitMQ) addNode(ctx context.Context) error {
	ports, err := harness.FreePorts(3)
	if err != nil {
		return err
	}
	amqpPort, clusterPort, httpPort := ports[0], ports[1], ports[2]
	name := fmt.Sprint("rabbit", len(r.Nodes)+1)
	n := &Node{Addr: loopback(amqpPort)}

	config := "listeners.tcp.1 = " + n.Addr + "\nlog.file.level = warning\n"
	if len(r.Nodes) > 0 { // The nodes start one at a time, and each joins the first.
		config += "cluster_formation.classic_config.nodes.1 = rabbit1@localhost\n" +
			"cluster_formation.classic_config.nodes.2 = " + name + "@localhost\n"
	}
	if r.o.Management {
		n.HTTPAddr = loopback(httpPort)
		config += fmt.Sprintf("management.tcp.ip = 127.0.0.1\nmanagement.tcp.port = %d\n", httpPort)
	}
	config += strings.Join(r.o.Settings, "\n") + "\n"
	home := filepath.Join(r.o.Dir, name)
	if err := os.WriteFile(home+".conf", []byte(config), 0o644); err != nil {
		return err
	}

	server := r.in(exec.Command(filepath.Join(r.scripts, "rabbitmq-server")), "RABBITMQ_NODENAME="+name+"@localhost",
		"RABBITMQ_DIST_PORT="+strconv.Itoa(clusterPort), "RABBITMQ_MNESIA_BASE="+home,
		"RABBITMQ_CONFIG_FILE="+home+".conf")
	if n.Process, err = r.startNode(server, home+".log", len(r.Nodes)+1, loopback(clusterPort)); err != nil {
		return err
	}
	r.Nodes = append(r.Nodes, n)
	return n.waitListening(ctx, n.Addr)
}
