package peers

import (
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

// StartRabbitMQ starts RabbitMQ with its files in dir, and returns when all nodes have joined. The user is guest, with
// the password guest. If management is true, the nodes also run the management plugin.
func StartRabbitMQ(ctx context.Context, dir string, management bool) (*Cluster, error) {
	prefix, err := conda.Install(ctx, "rabbitmq-server=="+rabbitMQVersion)
	if err != nil {
		return nil, err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	c := &Cluster{Version: "RabbitMQ " + rabbitMQVersion + " on Erlang " + conda.Version(prefix, "erlang")}
	if err := c.startRabbitMQ(ctx, dir, prefix, management); err != nil {
		c.Close()
		return nil, fmt.Errorf("start RabbitMQ: %w", err)
	}
	return c, nil
}

func (c *Cluster) startRabbitMQ(ctx context.Context, dir, prefix string, management bool) error {
	ports, err := harness.FreePorts(1 + 3*nodes)
	if err != nil {
		return err
	}
	plugins := "[].\n"
	if management {
		plugins = "[rabbitmq_management].\n"
	}
	for name, text := range map[string]string{"plugins": plugins, ".erlang.cookie": rand.Text()} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			return err
		}
	}
	// Avoid the wrapper scripts in bin. They change to the installation directory, where a killed node would leave its
	// dump file.
	bin, scripts := filepath.Join(prefix, "bin"), filepath.Join(prefix, "lib", "rabbitmq", "sbin")
	env := append(os.Environ(), "HOME="+dir, "PATH="+bin+string(os.PathListSeparator)+os.Getenv("PATH"),
		"ERL_EPMD_ADDRESS=127.0.0.1", "ERL_EPMD_PORT="+strconv.Itoa(ports[0]),
		"RABBITMQ_CONF_ENV_FILE="+os.DevNull, "RABBITMQ_LOG_BASE="+dir,
		"RABBITMQ_ENABLED_PLUGINS_FILE="+filepath.Join(dir, "plugins"),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-kernel inet_dist_use_interface {127,0,0,1}",
		// This variable makes the start script exec the Erlang VM, so that our child process is the node itself.
		"RUNNING_UNDER_SYSTEMD=true")
	in := func(cmd *exec.Cmd, more ...string) *exec.Cmd {
		cmd.Dir, cmd.Env = dir, slices.Concat(env, more)
		return cmd
	}

	// Start Erlang's port mapper (epmd) here. Otherwise the first node would start it as a daemon that outlives the
	// cluster.
	epmd, err := c.start(in(exec.Command(filepath.Join(bin, "epmd"))), filepath.Join(dir, "epmd.log"))
	if err != nil {
		return err
	}
	if err := epmd.waitListening(ctx, loopback(ports[0])); err != nil {
		return err
	}
	for i := range nodes {
		name := fmt.Sprint("rabbit", i+1)
		amqpPort, clusterPort, httpPort := ports[1+3*i], ports[2+3*i], ports[3+3*i]
		n := &Node{Addr: loopback(amqpPort)}
		config := "listeners.tcp.1 = " + n.Addr + "\nlog.file.level = warning\n"
		if i > 0 { // The nodes start one at a time, and each joins the first.
			config += "cluster_formation.classic_config.nodes.1 = rabbit1@localhost\n" +
				"cluster_formation.classic_config.nodes.2 = " + name + "@localhost\n"
		}
		if management {
			n.HTTPAddr = loopback(httpPort)
			config += fmt.Sprintf("management.tcp.ip = 127.0.0.1\nmanagement.tcp.port = %d\n", httpPort)
		}
		home := filepath.Join(dir, name)
		if err := os.WriteFile(home+".conf", []byte(config), 0o644); err != nil {
			return err
		}
		server := in(exec.Command(filepath.Join(scripts, "rabbitmq-server")), "RABBITMQ_NODENAME="+name+"@localhost",
			"RABBITMQ_DIST_PORT="+strconv.Itoa(clusterPort), "RABBITMQ_MNESIA_BASE="+home, "RABBITMQ_CONFIG_FILE="+home+".conf")
		if n.Process, err = c.start(server, home+".log"); err != nil {
			return err
		}
		c.Nodes = append(c.Nodes, n)
		if err := n.waitListening(ctx, n.Addr); err != nil {
			return err
		}
	}
	out, err := output(in(exec.CommandContext(ctx, filepath.Join(scripts, "rabbitmqctl"),
		"--node", "rabbit1@localhost", "--quiet", "eval", "length(rabbit_nodes:list_running()).")))
	if err == nil && !slices.Contains(strings.Split(string(out), "\n"), strconv.Itoa(nodes)) {
		err = fmt.Errorf("expected %d running nodes, but rabbitmqctl reports: %s", nodes, out)
	}
	return err
}
