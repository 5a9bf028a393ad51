package rocketmq

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// noJavaEnv holds the reason why the Java libraries could not be installed.
const noJavaEnv = "ROCKETMQ_TEST_NO_JAVA"

const springVersion = "2.3.6"

// quickJVM saves CPU time in programs that run for seconds: it compiles less and uses a simpler collector.
var quickJVM = []string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xms32m", "-Xmx512m"}

var examples = filepath.Join("..", "..", "..", "examples", "java", "rocketmq")

// logWarning matches the lines of the Java client's log that report errors and failed connections.
var logWarning = regexp.MustCompile(`.* (WARN .*RocketmqRemoting|ERROR ).*`)

// library is a Java library, together with the programs that use it.
type library struct {
	version string
	install func(context.Context) (classPath string, err error)
	sources []string // glob patterns

	once      sync.Once // guards the compilation, which sets the following
	classPath string
	err       error
}

var (
	// Version 4.4 has neither the lite pull consumer nor replies.
	java44 = javaClient("4.4.0", "Clients.java", "Producer.java", "PushConsumer.java", "OrderedOrders.java")
	java49 = javaClient("4.9.8", "*.java")
	java53 = javaClient("5.3.3", "*.java")
	spring = &library{
		version: springVersion, sources: []string{filepath.Join("spring", "*.java")},
		install: func(ctx context.Context) (string, error) {
			return peers.InstallJars(ctx, "rocketmq-spring-"+springVersion, "org.apache.rocketmq:rocketmq-spring-boot-starter:"+springVersion)
		},
	}
)

func javaClient(version string, programs ...string) *library {
	l := &library{
		version: version, sources: []string{filepath.Join("java", "*.java")},
		install: func(ctx context.Context) (string, error) { return peers.InstallRocketMQClient(ctx, version) },
	}
	for _, program := range programs {
		l.sources = append(l.sources, filepath.Join(examples, program))
	}
	return l
}

// downloadJars installs all Java libraries. Later runs find them in the cache.
func downloadJars(ctx context.Context) error {
	for _, l := range []*library{java44, java49, java53, spring, tools49, tools53, grpc50, grpc52} {
		if _, err := l.install(ctx); err != nil {
			return err
		}
	}
	if !*onPeer {
		return nil
	}
	_, err := peers.InstallRocketMQ(ctx)
	if err == nil {
		_, err = peers.InstallRocketMQProxy(ctx)
	}
	return err
}

func needJava(t *testing.T) {
	if reason := os.Getenv(noJavaEnv); reason != "" {
		t.Skip(reason)
	}
}

// compile compiles the library's programs, and returns the class path for running them.
func (l *library) compile(ctx context.Context) (string, error) {
	jars, err := l.install(ctx)
	if err != nil {
		return "", err
	}
	classes := filepath.Join(os.Getenv(scratchEnv), l.version)
	args := []string{"-proc:none", "-nowarn", "-cp", jars, "-d", classes}
	if l == spring { // The starter brings Spring Boot 2.7, which cannot scan the classes of Java 25.
		args = append(args, "--release", "17")
	}
	for _, flag := range quickJVM {
		args = append(args, "-J"+flag)
	}
	for _, pattern := range l.sources {
		files, err := filepath.Glob(pattern)
		if err != nil {
			return "", err
		}
		args = append(args, files...)
	}
	_, err = output(exec.CommandContext(ctx, "javac", args...))
	return classes + string(filepath.ListSeparator) + jars, err
}

// command returns a command that runs a main class against a cluster.
func (l *library) command(ctx context.Context, t *testing.T, c *target, classAndArgs ...string) *exec.Cmd {
	t.Helper()
	l.once.Do(func() { l.classPath, l.err = l.compile(deadline(t)) })
	testkit.Must(t, l.err)
	home := t.TempDir() // for the client's log, and for the offsets of broadcasting consumers
	t.Cleanup(func() {
		if log, err := os.ReadFile(filepath.Join(home, "logs", "rocketmqlogs", "rocketmq_client.log")); err == nil && t.Failed() {
			warnings := logWarning.FindAllString(string(log), 40)
			t.Logf("--- the first warnings of client %s\n%s", l.version, strings.Join(warnings, "\n"))
		}
	})
	args := slices.Concat(quickJVM, []string{"-Duser.home=" + home, "-cp", l.classPath})
	if l == java44 {
		args = append(args, "--add-opens", "java.base/java.nio=ALL-UNNAMED")
	}
	env := append(os.Environ(), "NAMESRV_ADDR="+c.nameServers, "ROCKETMQ_ENDPOINTS="+c.endpoints)
	if c.secure {
		args = append(args, "-Dtls.enable=true", "-Dtls.test.mode.enable=false", "-Dtls.client.authServer=true",
			"-Dtls.client.trustCertPath="+c.caFile())
		env = append(env, "ROCKETMQ_ACCESS_KEY="+user, "ROCKETMQ_SECRET_KEY="+secret)
	}
	cmd := exec.CommandContext(ctx, "java", append(args, classAndArgs...)...)
	cmd.Env = env
	return cmd
}
