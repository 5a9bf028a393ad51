package clitest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/docs"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

// checklist runs a command with --production, and returns its results by name. It verifies the exit code.
func (c commands) checklist(line string) map[string]api.Check {
	c.t.Helper()
	code, stdout, stderr := c.run(line + " --production -o json")
	var list base.Checklist
	if err := json.Unmarshal([]byte(stdout), &list); err != nil {
		c.t.Fatalf("balsa %s printed no checklist: %v\n%s%s", line, err, stdout, stderr)
	}
	results, want := map[string]api.Check{}, base.ExitOK
	for _, check := range list.Checks {
		results[check.Name] = check
		if check.Result == api.CheckFailed || check.Result == api.CheckUnknown {
			want = base.ExitUnhealthy
		}
		if check.Result == api.CheckFailed && check.Remedy == "" {
			c.t.Errorf("balsa %s gave no remedy for %+v", line, check)
		}
	}
	if code != want || list.Passed != (want == base.ExitOK) {
		c.t.Errorf("balsa %s exited with %d, want %d for\n%s", line, code, want, stdout)
	}
	return results
}

// awaitItems repeats cluster status until all the items have a result, and a finding that contains a text.
func (c commands) awaitItems(result, says string, names ...string) {
	c.t.Helper()
	testkit.UntilOK(c.t, fmt.Sprintf("%v are %s", names, result), func() error {
		results := c.checklist("cluster status")
		for _, name := range names {
			if got := results[name]; got.Result != result || !strings.Contains(got.Says, says) {
				return fmt.Errorf("the result is %+v, want the finding %q", got, says)
			}
		}
		return nil
	})
}

// The page marks each tested item with its name, and with an asterisk if config check tests it too.
func TestChecklistIsThatOfTheManual(t *testing.T) {
	page, err := docs.Pages.ReadFile("production.md")
	testkit.Must(t, err)
	var listed, want []string
	for _, m := range regexp.MustCompile("(?m)^\\| `([a-z-]+)`(\\*?) \\|").FindAllStringSubmatch(string(page), -1) {
		listed = append(listed, m[1]+m[2])
	}
	for _, name := range slices.Concat(api.ClusterChecks, api.BrokerChecks) {
		if slices.Contains(api.MachineChecks, name) {
			name += "*"
		}
		want = append(want, name)
	}
	slices.Sort(listed)
	slices.Sort(want)
	if !slices.Equal(listed, want) {
		t.Errorf("docs/production.md lists the items %v, want %v", listed, want)
	}
}

func TestChecklistOfAConfiguration(t *testing.T) {
	t.Parallel()
	c := commands{t, ""}
	secure, expiring := filepath.Join(t.TempDir(), "secure"), filepath.Join(t.TempDir(), "secure")
	c.must("cert create " + secure + " --hosts 192.0.2.1")
	c.must("cert create " + expiring + " --hosts 192.0.2.1 --days 13")

	// The command opens none of these addresses. The skipped items depend on the machine that runs the test.
	const network = "config check --kafka-listen 192.0.2.1:9092 --cluster-listen 192.0.2.1:9192 " +
		"--gossip-listen 192.0.2.1:9193 --http-listen 192.0.2.1:9644 --set balsa.remote.url=s3://backups/a "
	open := network + "--insecure "
	good := network + "--secure " + secure + " --memory-limit 256MiB "
	c.must(good+"--production --skip data-directory,open-files", "passed acls ACLs are enforced")
	c.must("config check", "sound")
	c.fails("config check --skip acls", base.ExitUsage, "needs --production")
	c.fails("config check --production --skip acl", base.ExitUsage, `no item "acl"`)

	faults := map[string]string{
		good + "--kafka-advertise 127.0.0.1:9092":                  "addresses",
		good + "--gossip-advertise 127.0.0.1:9193":                 "addresses",
		open + "--memory-limit 255MiB":                             "memory",
		good + "--set default.replication.factor=2":                "topic-defaults",
		good + "--set offsets.topic.replication.factor=1":          "topic-defaults",
		good + "--set transaction.state.log.replication.factor=1":  "topic-defaults",
		good + "--set min.insync.replicas=3":                       "topic-defaults",
		good + "--set balsa.flush.policy=replicated":               "topic-defaults",
		good + "--amqp-listen PLAINTEXT://192.0.2.1:5672":          "client-security",
		good + "--amqp-listen SSL://192.0.2.1:5672":                "client-security",
		good + "--rocketmq-listen SASL_PLAINTEXT://192.0.2.1:9876": "client-security",
		open + "--rack a": "acls",
		good + "--set balsa.authorizer.dry.run=true":       "acls",
		good + "--set allow.everyone.if.no.acl.found=true": "acls",
		good + "--set super.users=User:ANONYMOUS":          "acls",
		good + "--set balsa.cluster.security=send":         "cluster-security",
		good + "--set balsa.http.security=plaintext-login": "http-security",
		good + "--set balsa.http.security=tls":             "http-security",
		network + "--secure " + expiring:                   "certificates",
		good + "--set balsa.backup.interval.ms=-1":         "backup-schedule",
		"config check": "backup-schedule",
	}
	const kafka = "--set listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT " +
		"--kafka-listen A://192.0.2.1:9092,B://192.0.2.1:9093 --kafka-advertise B://127.0.0.1:9093"
	const fiveReplicas = "--set default.replication.factor=5 --set min.insync.replicas=3 "
	faults[network+kafka] = "addresses"
	faults[good+"--rocketmq-listen 192.0.2.1:9876 --set balsa.rocketmq.advertise=127.0.0.1:10911"] = "addresses"
	faults[good+"--set transaction.state.log.min.isr=3"] = "topic-defaults"
	faults[good+fiveReplicas+"--set offsets.topic.replication.factor=3"] = "topic-defaults"
	faults[good+"--set balsa.backup.interval.ms=31536000000"] = "backup-schedule"
	c.must(good + fiveReplicas + "--set transaction.state.log.min.isr=3 --production --skip data-directory,open-files")
	if _, err := os.Stat("/dev/shm"); err == nil && runtime.GOOS == "linux" {
		faults[good+"--data-dir /dev/shm/not/created"] = "data-directory"
	}
	for line, item := range faults {
		if got := c.checklist(line)[item]; got.Result != api.CheckFailed {
			t.Errorf("balsa %s gives %+v, want a failure of %s", line, got, item)
		}
	}
}

func TestChecklistOfACluster(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	brokers := servertest.StartCluster(t, 4, func(id int) map[string]string {
		return map[string]string{
			"broker.rack": fmt.Sprint("zone-", min(id, 3)), "balsa.http.listen": loopback.Any(t),
			"balsa.remote.url": "file://" + store, "balsa.backup.interval.ms": "-1",
		}
	})
	c := commands{t, brokers[0].Address}
	c.awaitItems(api.CheckPassed, "", "brokers", "health", "racks", "replicas", "feature-level", "clock")
	c.fails("cluster status --production --check", base.ExitUsage, "cannot be combined")

	// Every broker must be scraped.
	for i, b := range brokers {
		c.awaitItems(api.CheckFailed, fmt.Sprint(i+1), "monitoring")
		scraper := api.Client{Root: "http://" + b.HTTPAddress(), Transport: &http.Transport{DisableKeepAlives: true}}
		_, _, err := scraper.Raw(t.Context(), http.MethodGet, "/metrics", 1<<24)
		testkit.Must(t, err)
	}
	c.awaitItems(api.CheckPassed, "", "monitoring")

	// The remedies that the command prints repair the topics.
	c.must("topic create orders -p 1 -r 1")
	c.awaitItems(api.CheckFailed, `"orders"`, "replicas")
	c.must("partition reassign orders --replication-factor 3 --wait")
	c.awaitItems(api.CheckPassed, "", "replicas")
	c.must("partition reassign orders --to 1,3,4 --wait")
	c.awaitItems(api.CheckFailed, `"orders"`, "racks")
	c.must("cluster rebalance --measure 0 --yes --wait")
	c.awaitItems(api.CheckPassed, "", "racks")

	c.awaitItems(api.CheckFailed, "no complete backup", "backup")
	c.must("backup create --wait")
	c.awaitItems(api.CheckFailed, "file system", "backup") // the store is on the brokers' own disk

	c.must("config set balsa.backup.topics.exclude=.*")
	c.must("backup create --wait")
	c.awaitItems(api.CheckFailed, "no topics or queues", "backup")

	// Dynamic settings count.
	c.must("config set flush.policy=replicated --topic orders")
	c.awaitItems(api.CheckPassed, `flush.policy=replicated is set on "orders"`, "replicas")
	c.must("config set balsa.flush.policy=replicated")
	c.awaitItems(api.CheckFailed, "balsa.flush.policy", "topic-defaults")

	brokers[3].Stop()
	c.awaitItems(api.CheckFailed, "4", "health")
	c.awaitItems(api.CheckUnknown, "broker 4", "http-security", "feature-level")

	c.must("config set balsa.disk.min.free.bytes=1000000000000000000")
	c.awaitItems(api.CheckFailed, "brokers 1", "disk-space")
}

func TestChecklistOfASingleBroker(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.awaitItems(api.CheckFailed, "", "brokers", "racks", "backup", "addresses")
	c.awaitItems(api.CheckUnknown, "no other broker", "clock")
	c.must("cluster status --check")
	c.must("cluster status --production --skip "+strings.Join(slices.Concat(api.ClusterChecks, api.BrokerChecks), ","),
		"skipped brokers", "passed health")
}

// Nothing passes for a user who may not see the cluster, or for brokers that lack the routes.
func TestChecklistWithoutEvidence(t *testing.T) {
	t.Parallel()
	denying := testBroker(t, map[string]string{
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
	})
	for name, c := range map[string]commands{"no permission": {t, denying}, "no route": otherBroker(t)} {
		for item, got := range c.checklist("cluster status") {
			// ApiVersions needs no permission, and kfake reports its disks to everyone.
			if got.Result != api.CheckUnknown && item != "feature-level" && item != "disk-space" {
				t.Errorf("with %s, the result is %+v, want unknown", name, got)
			}
		}
	}
}
