package peers

import (
	"context"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/certs"
	"github.com/balsa-broker/balsa/internal/testkit/install"
)

// RocketMQVersion is the version of the server that StartRocketMQ starts.
const RocketMQVersion = "5.3.3"

// RocketMQOptions configure StartRocketMQ.
type RocketMQOptions struct {
	// Nodes is the number of brokers, by default three. The first is the master, and the others are its replicas. A
	// majority of them has each message before the master acknowledges it.
	Nodes int
	// SyncFlush makes the brokers sync to disk before they acknowledge.
	SyncFlush bool
	// Proxy runs the proxy for gRPC clients inside the master's process, which is its cheapest mode.
	Proxy bool
	// JVM has additional flags for java, and Settings has additional broker settings of the form KEY=VALUE.
	JVM, Settings []string
	// Launcher, if set, starts each broker. The master has the ID 1, and the cluster address is the replication port.
	Launcher harness.Launcher
}

// InstallRocketMQ installs RocketMQ's server and tools, and returns their class path.
func InstallRocketMQ(ctx context.Context) (string, error) {
	if err := install.RequireTool("java", "Debian: apt-get install default-jdk-headless"); err != nil {
		return "", err
	}
	var artifacts []string
	for _, name := range []string{"broker", "namesrv", "client", "tools", "controller"} {
		artifacts = append(artifacts, "org.apache.rocketmq:rocketmq-"+name+":"+RocketMQVersion)
	}
	return InstallJars(ctx, "rocketmq-"+RocketMQVersion, artifacts...)
}

// InstallRocketMQProxy is like InstallRocketMQ for RocketMQOptions.Proxy.
func InstallRocketMQProxy(ctx context.Context) (string, error) {
	return InstallJars(ctx, "rocketmq-proxy-"+RocketMQVersion, "org.apache.rocketmq:rocketmq-proxy:"+RocketMQVersion)
}

// InstallRocketMQClient installs a version of RocketMQ's Java client, with the library that signs requests, and returns
// the class path.
func InstallRocketMQClient(ctx context.Context, version string) (string, error) {
	if err := install.RequireTool("javac", "Debian: apt-get install default-jdk-headless"); err != nil {
		return "", err
	}
	artifacts := []string{"org.apache.rocketmq:rocketmq-client:" + version}
	if strings.HasPrefix(version, "4.") {
		artifacts = append(artifacts, "org.apache.rocketmq:rocketmq-acl:"+version)
	}
	return InstallJars(ctx, "rocketmq-client-"+version, artifacts...)
}

// StartRocketMQ starts a name server and brokers of Apache RocketMQ with their files in dir, and returns when the brokers
// have started. The replicas connect to the master a few seconds later; until then, sends report SLAVE_NOT_AVAILABLE or
// fail.
//
// RocketMQ's replication port listens on all interfaces, so the caller must run under harness.Isolate, and must call
// InstallRocketMQ before that.
func StartRocketMQ(ctx context.Context, dir string, o RocketMQOptions) (*Cluster, error) {
	if !harness.Isolated() {
		return nil, errors.New("RocketMQ must run in its own network namespace; see harness.Isolate")
	}
	classPath, err := InstallRocketMQ(ctx)
	if err != nil {
		return nil, err
	}
	if o.Nodes == 0 {
		o.Nodes = nodes
	}
	r := rocketMQ{Cluster: &Cluster{Version: "Apache RocketMQ " + RocketMQVersion}, o: o, dir: dir, classPath: classPath}
	r.launcher = o.Launcher
	if err := r.startAll(ctx); err != nil {
		r.Close()
		return nil, fmt.Errorf("start RocketMQ: %w", err)
	}
	return r.Cluster, nil
}

// rocketMQ is a cluster that is being started.
type rocketMQ struct {
	*Cluster
	o              RocketMQOptions
	dir, classPath string
}

func (r rocketMQ) startAll(ctx context.Context) error {
	ports, err := harness.FreePorts(1)
	if err != nil {
		return err
	}
	r.NameServer = loopback(ports[0])
	cmd, log, err := r.java("names", "org.apache.rocketmq.namesrv.NamesrvStartup", "-Xmx256m",
		fmt.Sprint("listenPort=", ports[0]), "bindAddress=127.0.0.1")
	if err != nil {
		return err
	}
	names, err := r.start(cmd, log)
	if err != nil {
		return err
	}
	if err := names.waitListening(ctx, r.NameServer); err != nil {
		return err
	}
	// The master starts first, because a replica learns the master's address when it registers.
	for i := range r.o.Nodes {
		if err := r.startBroker(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

func (r rocketMQ) startBroker(ctx context.Context, id int) error {
	replication, port, err := harness.FreeRocketMQPorts()
	if err != nil {
		return err
	}
	name, role, flush := fmt.Sprint("rocketmq-", id+1), "SYNC_MASTER", "ASYNC_FLUSH"
	if id > 0 {
		role = "SLAVE"
	}
	if r.o.SyncFlush {
		flush = "SYNC_FLUSH"
	}
	majority := r.o.Nodes/2 + 1
	settings := append([]string{
		"brokerName=broker-a", fmt.Sprint("brokerId=", id), "brokerRole=" + role, "flushDiskType=" + flush,
		"brokerIP1=127.0.0.1", "brokerIP2=127.0.0.1", "bindAddress=127.0.0.1", "namesrvAddr=" + r.NameServer,
		fmt.Sprint("listenPort=", port), fmt.Sprint("haListenPort=", replication),
		"storePathRootDir=" + filepath.Join(r.dir, name), "enablePropertyFilter=true",
		fmt.Sprint("totalReplicas=", r.o.Nodes), fmt.Sprint("inSyncReplicas=", majority), fmt.Sprint("minInSyncReplicas=", majority),
	}, r.o.Settings...)
	const memory = "-Xms2g -Xmx2g -XX:MaxDirectMemorySize=4g"
	cmd, log, err := r.java(name, "org.apache.rocketmq.broker.BrokerStartup", memory, settings...)
	if err != nil {
		return err
	}
	started := "boot success"
	if r.o.Proxy && id == 0 {
		started = "rocketmq-proxy startup successfully"
		if err := r.embedInProxy(ctx, cmd); err != nil {
			return err
		}
	}
	p, err := r.startNode(cmd, log, id+1, loopback(replication))
	if err != nil {
		return err
	}
	r.Nodes = append(r.Nodes, &Node{Process: p, Addr: loopback(port)})
	if err := p.waitListening(ctx, loopback(port)); err != nil {
		return err
	}
	return harness.Until(ctx, 100*time.Millisecond, "wait for "+name, func() error {
		log, err := os.ReadFile(p.log)
		if err == nil && !strings.Contains(string(log), started) {
			err = fmt.Errorf("it printed only: %s", tail(log))
		}
		return err
	})
}

// embedInProxy changes the command of a broker to that of a proxy that contains it.
func (r rocketMQ) embedInProxy(ctx context.Context, cmd *exec.Cmd) error {
	classPath, err := InstallRocketMQProxy(ctx)
	if err != nil {
		return err
	}
	ports, err := harness.FreePorts(2)
	if err != nil {
		return err
	}
	r.Proxy = loopback(ports[0])

	// The proxy makes its own certificate with a class that current versions of Java lack.
	now := time.Now()
	authority, err := certs.NewAuthority("proxy", now.Add(-time.Hour), now.AddDate(1, 0, 0))
	if err != nil {
		return err
	}
	pair, err := authority.Issue(pkix.Name{CommonName: "proxy"}, []string{"localhost"}, now.Add(-time.Hour),
		now.AddDate(0, 1, 0))
	if err != nil {
		return err
	}

	pem, settings := filepath.Join(r.dir, "proxy.pem"), filepath.Join(r.dir, "proxy.json")
	text, err := json.Marshal(map[string]any{
		"rocketMQClusterName": "DefaultCluster", "namesrvAddr": r.NameServer, "grpcServerPort": ports[0],
		"remotingListenPort": ports[1], "tlsTestModeEnable": false, "tlsCertPath": pem, "tlsKeyPath": pem,
	})
	err = errors.Join(err, os.WriteFile(pem, pair, 0o600), os.WriteFile(settings, text, 0o600))

	at := slices.Index(cmd.Args, "-cp")
	cmd.Args = append(cmd.Args[:at+1:at+1], classPath, "org.apache.rocketmq.proxy.ProxyStartup", "-pm", "local",
		"-pc", settings, "-bc", cmd.Args[len(cmd.Args)-1])
	return err
}

// java writes the settings to a configuration file, and returns the command for a main class of RocketMQ with the path
// for its log.
func (r rocketMQ) java(name, class, memory string, settings ...string) (*exec.Cmd, string, error) {
	home := filepath.Join(r.dir, name)
	if err := os.WriteFile(home+".conf", []byte(strings.Join(settings, "\n")+"\n"), 0o644); err != nil {
		return nil, "", err
	}
	program := []string{"-Duser.home=" + home + "-home", "-cp", r.classPath, class, "-c", home + ".conf"}
	cmd := exec.Command("java", slices.Concat(strings.Fields(memory), r.o.JVM, program)...)
	cmd.Env = append(os.Environ(), "ROCKETMQ_HOME="+r.dir)
	return cmd, home + ".log", nil
}
