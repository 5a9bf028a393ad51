package rocketmq

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/integration/peers"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var tools49, tools53 = javaTools("4.9.8"), javaTools("5.3.3")

func javaTools(version string) *library {
	return &library{
		version: "tools-" + version, sources: []string{filepath.Join("mqadmin", "*.java")},
		install: func(ctx context.Context) (string, error) {
			return peers.InstallJars(ctx, "rocketmq-tools-"+version, "org.apache.rocketmq:rocketmq-tools:"+version)
		},
	}
}

// mqadmin is a running mqadmin/Admin.java.
type mqadmin struct {
	t   *testing.T
	in  io.Writer
	out *bufio.Scanner
}

func startMQAdmin(t *testing.T, l *library, c *target) *mqadmin {
	home := t.TempDir()
	testkit.Must(t, os.Mkdir(filepath.Join(home, "conf"), 0o755))
	testkit.Must(t, os.WriteFile(filepath.Join(home, "conf", "logback_tools.xml"), []byte("<configuration/>"), 0o644))
	cmd := l.command(t.Context(), t, c, "-Djava.io.tmpdir="+home, "Admin")
	cmd.Dir, cmd.Env = home, append(cmd.Env, "ROCKETMQ_HOME="+home)
	in, err := cmd.StdinPipe()
	testkit.Must(t, err)
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // The end of the test's context kills the process.
	return &mqadmin{t, in, bufio.NewScanner(out)}
}

// run runs a command, and returns its output.
func (a *mqadmin) run(command string) string {
	a.t.Helper()
	fmt.Fprintln(a.in, command)
	var out strings.Builder
	for a.out.Scan() {
		if a.out.Text() == "END" {
			a.t.Logf("$ %s\n%s", command, &out)
			return out.String()
		}
		fmt.Fprintln(&out, a.out.Text())
	}
	a.t.Fatalf("%s: the program has ended after printing:\n%s", command, &out)
	return ""
}

// peerExceptions matches the exceptions that mqadmin prints only with Apache RocketMQ 5.3. That version has renamed a
// statistic that the 4.9 tools read. It also tracks messages for a group with the topic's name, which has no consumers.
var peerExceptions = regexp.MustCompile(
	`NullPointerException: .*"getTransferedTps" is null|consumerGroup=orders, trackType=UNKNOWN, exceptionDesc=\S+`)

// check returns an error if a command prints an exception, or if its output does not match every regular expression.
func (a *mqadmin) check(command string, patterns ...string) error {
	a.t.Helper()
	out := a.run(command)
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(out) {
			return fmt.Errorf("%s did not print %q", command, pattern)
		}
	}
	if *onPeer {
		out = peerExceptions.ReplaceAllString(out, "")
	}
	if strings.Contains(out, "Exception") {
		return fmt.Errorf("%s printed an exception", command)
	}
	return nil
}

func (a *mqadmin) want(command string, patterns ...string) {
	a.t.Helper()
	if err := a.check(command, patterns...); err != nil {
		a.t.Error(err)
	}
}

// await is like want, for output that appears only after a client or a name server has caught up.
func (a *mqadmin) await(command string, patterns ...string) {
	a.t.Helper()
	await(a.t, command, func() error { return a.check(command, patterns...) })
}

func TestMQAdmin(t *testing.T) {
	t.Parallel()
	needJava(t)
	for _, l := range []*library{tools49, tools53} {
		t.Run(l.version, func(t *testing.T) {
			t.Parallel()
			runMQAdmin(t, l, startMQAdmin(t, l, startTarget(t)))
		})
	}
}

func runMQAdmin(t *testing.T, l *library, a *mqadmin) {
	a.await("clusterList", `^DefaultCluster +\S+ +0 +127.0.0.1:\d+ +V5_3_3 +[\d.]+\(`)
	a.want("updateTopic -c DefaultCluster -t orders -r 1 -w 1", "create topic to .* success")
	a.want("updateTopic -c DefaultCluster -t orders -r 2 -w 2 -o true", "create topic to .* success")
	if !*onPeer { // RocketMQ creates this topic itself, and refuses the command.
		a.want("updateTopic -c DefaultCluster -t RMQ_SYS_TRACE_TOPIC -r 1 -w 1")
	}
	a.want("updateSubGroup -c DefaultCluster -g billing", "create subscription group to .* success")
	a.await("topicRoute -t orders", `"readQueueNums":\s*2`)

	var ids []string // the unique key and the offset message ID of the last message
	for i := range 6 {
		ids = strings.Fields(a.run(fmt.Sprint("send orders order-", i)))
		ids = ids[max(len(ids)-2, 0):]
	}
	a.want("topicStatus -t orders", `^\S+ +0 +0 +[1-5] +20\d\d-`, `^\S+ +1 +0 +[1-5] +20\d\d-`)
	a.run("consume orders")
	a.await("consumed", `(order-\d ){6}`)
	a.await("consumerProgress -g billing", `^orders +\S+ +1 +[1-5] +[1-5] +0 .*20\d\d-`, `Diff Total: 0`)
	a.want("consumerProgress", `^billing +1 +V\d_\d_\d +PUSH +CLUSTERING`)
	a.want("topicList", `^orders$`, `^%RETRY%billing$`)
	a.want("topicList -c", `^DefaultCluster +orders +billing`)
	a.want("consumerConnection -g billing", `@\S+ +127.0.0.1:\d+ +JAVA +V\d_\d_\d`, `orders +tag`, "CONSUME_PASSIVELY",
		"CLUSTERING")
	a.await("producerConnection -g shop -t orders", `@\S+ +127.0.0.1:\d+ +JAVA +V\d_\d_\d`)
	a.want("consumerStatus -g billing", `@\S+ +V\d_\d_\d`, "Same subscription in the same group of consumer")

	a.want("queryMsgByKey -t orders -k order-5", `\A(.*\n)*#Message ID.*\n`+ids[0]+` +[01] +\d\s*\z`)
	byID := "queryMsgById -i " + ids[1]
	if l == tools53 {
		byID += " -t orders"
	}
	a.want(byID, `Keys: +\[order-5\]`, `consumerGroup=billing, trackType=CONSUMED,`)
	a.want("queryMsgByUniqueKey -t orders -i "+ids[0], `Keys: +\[order-5\]`,
		`consumerGroup=billing, trackType=CONSUMED,`)
	a.await("queryMsgTraceById -i "+ids[0], `^Pub +shop .* success`)

	if !*onPeer { // RocketMQ samples its statistics, and shows them much later.
		checkMonitoring(a)
	}

	a.want("resetOffsetByTime -g billing -t orders -s 0", `^\S+ +0 +0\s*$`, `^\S+ +1 +0\s*$`)
	a.await("consumed", `(order-\d ){12}`)
	member := regexp.MustCompile(`\S+@\S+`).FindString(a.run("consumerConnection -g billing"))
	a.want(byID+" -g billing -d "+member, "CR_SUCCESS")
	a.run("stop")
	a.run("send orders late")
	a.want("resetOffsetByTime -g billing -t orders -s now")
	a.await("consumerProgress -g billing", `Diff Total: 0`)
	a.want("consumed", `\A(order-\d ){13}\s*\z`)

	a.want("deleteSubGroup -c DefaultCluster -g billing -r true", `delete subscription group \[billing\] .* success`)
	a.want("deleteTopic -c DefaultCluster -t orders", `delete topic \[orders\] from cluster .* success`)
	if out := a.run("topicList"); strings.Contains(out, "orders") || strings.Contains(out, "billing") {
		t.Error("the topic or the group still exists")
	}
}

// checkMonitoring sends the requests that rocketmq-exporter and the dashboard use too, after six messages.
func checkMonitoring(a *mqadmin) {
	broker := regexp.MustCompile(`127.0.0.1:\d+`).FindString(a.run("clusterList"))
	a.want("statsAll -t orders", `^orders +billing +0 +[\d.]+ +[\d.]+ +6 +([6-9]|\d\d)\s*$`)
	a.want("clusterList -m", `^DefaultCluster +balsa\S* .* [1-9]`)
	a.want("brokerStatus -b "+broker, `^bootTimestamp +: \d{13}`)
	a.want("getBrokerConfig -b "+broker, `^messageDelayLevel += +1s 5s`)
	a.want("getNamesrvConfig", `^listenPort += +\d+`)
	a.want("getConsumerConfig -g billing", `retryMaxTimes += +16`)
	a.want("brokerConsumeStats -b "+broker, `^orders +billing +balsa +1 +[1-5] +[1-5] +0`, `Diff Total: 0`)
	a.await("producer -b "+broker, `producer group \(shop\)`)
	a.want("exportMetadata -c DefaultCluster -f "+a.t.TempDir(), "success")
	a.want("monitor orders billing", `^topic orders 6$`, `^lag orders billing 0$`, `^member billing .*orders`,
		`^TOPIC_PUT_NUMS 6$`, `^GROUP_GET_SIZE [1-9]`, `^SNDBCK_PUT_NUMS 0$`, `^producers .*shop`, `^topics .*orders`,
		`^groups .*billing`, `^brokers \[balsa, balsa-\d, balsa-\d\]`, `^system .*TBW102`,
		`(^message order-\d .*consumerGroup=billing, trackType=CONSUMED,.*\n){6}`)
}
