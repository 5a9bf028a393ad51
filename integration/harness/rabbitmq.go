package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// rabbitmqBin has Debian's commands without the scripts in PATH, which would change to another user.
const rabbitmqBin = "/usr/lib/rabbitmq/bin"

// ErrNoRabbitMQ says that the peer of a comparison is missing.
var ErrNoRabbitMQ = errors.New("RabbitMQ is not installed (Debian: rabbitmq-server)")

// RabbitMQ is a cluster of three nodes of Debian's RabbitMQ on loopback. Benchmarks compare Balsa with it.
type RabbitMQ struct {
	AMQP []string // the addresses of the nodes
	HTTP []string // the addresses of their management pages, if they have them

	running []*exec.Cmd
	nodes   []*exec.Cmd
}

// StartRabbitMQ forms the cluster, with its files in dir. With management the nodes run that plugin.
func StartRabbitMQ(ctx context.Context, dir string, management bool) (*RabbitMQ, error) {
	if _, err := os.Stat(rabbitmqBin); err != nil {
		return nil, ErrNoRabbitMQ
	}
	r := &RabbitMQ{}
	if err := r.form(ctx, dir, management); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// Close ends all processes of the cluster.
func (r *RabbitMQ) Close() {
	for _, cmd := range r.running {
		killGroup(cmd) // rabbitmq-server is a script, and the node is its child
		_ = cmd.Wait()
	}
}

func (r *RabbitMQ) start(cmd *exec.Cmd) error {
	ownGroup(cmd)
	err := cmd.Start()
	if err == nil {
		r.running = append(r.running, cmd)
	}
	return err
}

func (r *RabbitMQ) form(ctx context.Context, dir string, management bool) error {
	const nodes = 3
	ports, err := FreePorts(1 + 3*nodes)
	if err != nil {
		return err
	}
	epmd := strconv.Itoa(ports[0])
	if err := r.start(exec.Command("epmd", "-address", "127.0.0.1", "-port", epmd)); err != nil {
		return err
	}
	for i := range nodes {
		if err := r.startNode(filepath.Join(dir, fmt.Sprint("rabbit", i)), epmd, ports[1+3*i:], management); err != nil {
			return err
		}
	}
	for i, node := range r.nodes {
		ctl := func(args ...string) error {
			cmd := exec.CommandContext(ctx, filepath.Join(rabbitmqBin, "rabbitmqctl"), args...)
			cmd.Env = node.Env
			if out, err := cmd.CombinedOutput(); err != nil {
				return fmt.Errorf("rabbitmqctl %s: %w: %s", strings.Join(args, " "), err, out)
			}
			return nil
		}
		if err := Until(ctx, time.Second, "RabbitMQ starts", func() error { return ctl("wait", filepath.Join(node.Dir, "pid"), "--timeout", "60") }); err != nil {
			return err
		}
		if i == 0 {
			continue
		}
		if err := errors.Join(ctl("stop_app"), ctl("join_cluster", "rabbit0@localhost"), ctl("start_app")); err != nil {
			return err
		}
	}
	return nil
}

// startNode starts a node that has the name of its folder. It takes three ports: for AMQP, for other nodes and for HTTP.
func (r *RabbitMQ) startNode(home, epmd string, ports []int, management bool) error {
	if err := os.MkdirAll(home, 0o700); err != nil {
		return err
	}
	address := fmt.Sprint("127.0.0.1:", ports[0])
	r.AMQP = append(r.AMQP, address)
	files := map[string]string{
		"rabbitmq.conf":   "listeners.tcp.1 = " + address + "\nlog.console = false\n",
		"advanced.config": "[{kernel,[{inet_dist_use_interface,{127,0,0,1}}]}].\n", "plugins": "[].\n", ".erlang.cookie": "balsaverify",
	}
	if management {
		r.HTTP = append(r.HTTP, fmt.Sprint("127.0.0.1:", ports[2]))
		files["rabbitmq.conf"] += fmt.Sprintf("management.tcp.ip = 127.0.0.1\nmanagement.tcp.port = %d\n", ports[2])
		files["plugins"] = "[rabbitmq_management].\n"
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(home, name), []byte(text), 0o400); err != nil {
			return err
		}
	}
	node := exec.Command(filepath.Join(rabbitmqBin, "rabbitmq-server"))
	node.Dir = home // a node that is killed may leave a dump in its folder
	node.Env = append(os.Environ(), "HOME="+home, "PATH="+rabbitmqBin+":"+os.Getenv("PATH"), "ERL_EPMD_ADDRESS=127.0.0.1", "ERL_EPMD_PORT="+epmd,
		"RABBITMQ_NODENAME="+filepath.Base(home)+"@localhost", "RABBITMQ_DIST_PORT="+strconv.Itoa(ports[1]),
		"RABBITMQ_CONFIG_FILE="+filepath.Join(home, "rabbitmq.conf"), "RABBITMQ_ADVANCED_CONFIG_FILE="+filepath.Join(home, "advanced.config"),
		"RABBITMQ_ENABLED_PLUGINS_FILE="+filepath.Join(home, "plugins"), "RABBITMQ_MNESIA_BASE="+filepath.Join(home, "db"),
		"RABBITMQ_LOG_BASE="+filepath.Join(home, "log"), "RABBITMQ_PID_FILE="+filepath.Join(home, "pid"))
	r.nodes = append(r.nodes, node)
	return r.start(node)
}
