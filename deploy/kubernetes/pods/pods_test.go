package pods

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/balsa-broker/balsa/internal/testkit"
)

var (
	scenario = flag.String("scenario", "", "run only the scenarios that match this pattern")
	updates  = flag.Int("updates", 1, "the number of routine updates")
	maxPause = flag.Duration("max-pause", 0, "fail if a routine update delays a write for this long")
)

var brokers = []string{"balsa-1", "balsa-2", "balsa-3"}

// heldWrites is the number of writes for which each partition must keep working while an update is held. They take
// longer than any timer with which a broker could give up waiting.
const heldWrites = int(40 * time.Second / pace)

func TestPods(t *testing.T) {
	if !onNode(t) {
		return
	}
	importImage(t, "current", os.Getenv("BALSA_BIN"))
	for name, test := range map[string]func(*release){
		"routine":         routineUpdates,
		"routine-secured": func(r *release) { r.secure(); routineUpdates(r) },
		"pending":         updateWhileAPodIsPending,
		"copying":         updateWhileALostVolumeIsCopied,
		"evictions":       evictions,
		"all-lost":        lossOfAllPods,
		"stable":          changeToStableAddresses,
		"upgrade":         upgradeFromBaseline,
		"upgrade-secured": func(r *release) { r.secure(); upgradeFromBaseline(r) },
		"closed":          closedByDefault,
	} {
		t.Run(name, func(t *testing.T) { test(newRelease(t)) })
	}
}

// closedByDefault installs the chart without a value for security. Its secret must outlast the release and a volume.
func closedByDefault(r *release) {
	r.defaults = true
	r.helm(chart, shortDNSCache)
	r.awaitRollout()
	r.fetchAdminFiles()
	l := startLoad(r)
	if out, err := r.try("", "kubectl", "exec", "balsa-2", "--", "/balsa", "topic", "list",
		"--ca-file=/var/lib/balsa/data/admin/ca.crt"); err == nil {
		r.Errorf("a client without a login lists the topics: %s", out)
	}

	r.must("", "helm", "uninstall", "balsa")
	r.until("all pods have ended", func(pods map[string]corev1.Pod) bool { return len(pods) == 0 })
	r.kubectl("delete", "pvc", "data-balsa-3")
	r.helm(chart, shortDNSCache)
	r.awaitRollout()
	l.requireWrites(10)
	l.longestPause("the reinstallation")
	l.check()
}

func routineUpdates(r *release) {
	l := r.start()
	for i := range *updates {
		before := r.pods()
		r.kubectl("rollout", "restart", "statefulset", "balsa")
		r.untilReplaced(before, brokers...)
		if pause := l.longestPause(fmt.Sprint("update ", i+1)); *maxPause > 0 && pause >= *maxPause {
			r.Errorf("update %d delayed a write for %v, want less than %v", i+1, pause, *maxPause)
		}
		r.requireSpacing("balsa-3", "balsa-2", "balsa-1")
	}
	l.check()

	// The log is for machines, and a routine update raises no alarm.
	for _, pod := range brokers {
		for line := range strings.Lines(r.kubectl("logs", pod)) {
			if !json.Valid([]byte(line)) || strings.Contains(line, "cluster port is unreachable") {
				r.Errorf("%s has logged: %s", pod, line)
			}
		}
	}
}

// requireSpacing checks that each pod was replaced only after the old address of the previous one had left the caches.
func (r *release) requireSpacing(names ...string) {
	pods := r.pods()
	for i, name := range names[1:] {
		previous := pods[names[i]].Status.ContainerStatuses[0].State.Running.StartedAt
		if gap := pods[name].CreationTimestamp.Sub(previous.Time); gap < dnsCache {
			r.Errorf("%s was replaced only %v after the start of %s", name, gap, names[i])
		}
	}
}

// blocker keeps the scheduler from placing balsa-1 on the node.
const blocker = `
apiVersion: v1
kind: Pod
metadata: {name: blocker}
spec:
  nodeName: node
  containers: [{name: pause, image: "localhost/pause:1"}]
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector: {matchLabels: {statefulset.kubernetes.io/pod-name: balsa-1}}`

func updateWhileAPodIsPending(r *release) {
	l := r.start()
	healthy := r.pods()
	r.must(blocker, "kubectl", "create", "--filename=-")
	r.kubectl("delete", "pod", "balsa-1")
	r.until("balsa-1 is pending", func(pods map[string]corev1.Pod) bool {
		return pods["balsa-1"].Status.Phase == corev1.PodPending
	})

	// The update has a mistyped setting, so balsa-3 would not return.
	r.helm(chart, shortDNSCache, "--set=config.num.partitons=3")
	r.untilHeld(healthy["balsa-3"], "too few confirmed replicas")
	l.requireWrites(heldWrites)
	if r.evict("balsa-2") {
		r.Error("balsa-2 was evicted, although it is the last ready pod")
	}
	r.requireRunning(healthy["balsa-2"], healthy["balsa-3"])

	// Once balsa-1 is back, the mistake takes out only one broker.
	r.kubectl("delete", "pod", "blocker")
	r.until("balsa-3 crashes", func(pods map[string]corev1.Pod) bool {
		statuses := pods["balsa-3"].Status.ContainerStatuses
		return len(statuses) > 0 && statuses[0].RestartCount > 0
	})
	l.requireWrites(10)
	r.requireRunning(healthy["balsa-2"])
	r.must("", "helm", "rollback", "balsa")
	r.untilReplaced(healthy, "balsa-3")
	l.longestPause("the update")
	l.check()
}

func updateWhileALostVolumeIsCopied(r *release) {
	l := r.start()
	r.balsa("topic create large --partitions 1 --replication-factor 3 --config leader.replication.throttled.replicas=*")
	r.balsa("bench produce --topic large --records 20000 --record-size 1000")
	const throttle = " --yes leader.replication.throttled.rate"
	r.balsa("config set" + throttle + "=10000")

	// These are the steps of docs/kubernetes.md.
	healthy := r.pods()
	r.kubectl("delete", "pvc", "data-balsa-1", "--wait=false")
	r.kubectl("delete", "pod", "balsa-1")
	r.until("balsa-1 runs again", func(pods map[string]corev1.Pod) bool {
		return pods["balsa-1"].Status.Phase == corev1.PodRunning
	})

	r.kubectl("rollout", "restart", "statefulset", "balsa")
	r.untilHeld(healthy["balsa-3"], `of \"large\" would have too few confirmed replicas`)
	l.requireWrites(heldWrites)
	r.requireRunning(healthy["balsa-2"], healthy["balsa-3"])

	copying := r.pods()
	r.balsa("config unset" + throttle)
	r.untilReplaced(copying, brokers...)
	l.longestPause("the update")
	l.check()
	if n := strings.Count(r.balsa(`consume large --format %o\n`), "\n"); n != 20000 {
		r.Errorf("the copied topic has %d records, want 20000", n)
	}
}

func evictions(r *release) {
	l := r.start()

	// The nodes of two pods are drained, one right after the other.
	before := r.pods()
	for _, pod := range brokers[:2] {
		r.poll("the budget allows the eviction of "+pod, func() bool { return r.evict(pod) })
	}
	r.untilReplaced(before, brokers[:2]...)
	r.requireSpacing(brokers[:2]...)
	l.longestPause("the evictions")

	// A drained broker holds up the next pod, even if that is deleted regardless of the budget.
	r.balsa("cluster drain 1")
	r.kubectl("delete", "pod", "balsa-3", "--wait=false")
	r.untilHeld(before["balsa-3"], "broker 1 is drained")
	r.balsa("cluster undrain 1")
	r.untilReplaced(before, "balsa-3")
	l.longestPause("the drain")

	// An operator can end the wait.
	before = r.pods()
	r.balsa("cluster drain 1")
	r.kubectl("delete", "pod", "balsa-3", "--wait=false")
	r.untilHeld(before["balsa-3"], "broker 1 is drained")
	_, _ = r.try("", "kubectl", "exec", "balsa-3", "--", "/balsa", "stop") // it may be killed with its container
	r.untilReplaced(before, "balsa-3")
	r.balsa("cluster undrain 1")
	l.check()

	// The last brokers must not wait for the first one to return.
	r.must("", "helm", "uninstall", "balsa")
	r.until("all pods have ended", func(pods map[string]corev1.Pod) bool { return len(pods) == 0 })
}

// killAll ends all pods without a graceful stop, and waits for their successors.
func (r *release) killAll() {
	before, began := r.pods(), time.Now()
	r.kubectl("delete", "pods", "--all", "--now")
	r.untilReplaced(before, brokers...)
	r.Logf("all pods were ready again after %.0f s", time.Since(began).Seconds())
}

func lossOfAllPods(r *release) {
	r.secure()
	l := r.start()
	r.killAll()
	l.longestPause("the loss of all pods")

	// An ordinary deletion of all pods replaces them one by one.
	before := r.pods()
	r.kubectl("delete", "pods", "--all", "--wait=false")
	r.untilReplaced(before, brokers...)
	l.longestPause("the deletion of all pods")
	l.check()
}

func changeToStableAddresses(r *release) {
	var hosts []string
	for _, pod := range brokers {
		hosts = append(hosts, pod+"."+r.namespace+".svc")
	}
	r.secure(hosts...)
	l := r.start()
	before := r.pods()
	r.helm(chart, "--set=stableAddresses=true")
	r.untilReplaced(before, brokers...)
	l.longestPause("the change of addresses")

	// Clients must now get only the names of Services.
	status := r.must(r.password(), "kubectl", "exec", "--stdin", "balsa-2", "--", "/balsa", "cluster", "status",
		"--user=admin", "--password-file=/dev/stdin", "--ca-file=/etc/balsa/secure/ca.crt")
	for _, host := range hosts {
		if !strings.Contains(status, host+":9092") {
			r.Errorf("no broker advertises %s:\n%s", host, status)
		}
	}
	r.killAll()
	l.longestPause("the loss of all pods")
	l.check()
}

func upgradeFromBaseline(r *release) {
	if os.Getenv("BASELINE_BIN") == "" {
		r.Skipf("the commit %s is not in this repository", baseline)
	}
	importImage(r.T, baseline, os.Getenv("BASELINE_BIN"))
	dir := r.TempDir()
	const extract = `git -C ../../.. archive "$0" deploy/helm/balsa | tar -xC "$1"`
	_, err := run(r.Context(), "", "sh", "-c", extract, baseline, dir)
	testkit.Must(r, err)
	r.helm(dir+"/deploy/helm/balsa", "--set=image.tag="+baseline, shortDNSCache)
	r.awaitRollout()
	l := startLoad(r)

	// The chart comes first, so the old image must run with it. An open release has never needed a value for security.
	r.defaults = r.secrets == ""
	for _, tag := range []string{baseline, "current"} {
		before := r.pods()
		r.helm(chart, shortDNSCache, "--set=image.tag="+tag, "--set=podAnnotations.step=image-"+tag)
		r.untilReplaced(before, brokers...)
		l.longestPause("the upgrade with the image " + tag)
	}
	if grace := *r.pods()["balsa-1"].Spec.TerminationGracePeriodSeconds; grace < 24*60*60 {
		r.Errorf("an upgraded pod can wait only %d s until it is killed", grace)
	}

	// The command asks every broker, including the one that has just started.
	started := r.pods()["balsa-1"].Status.ContainerStatuses[0].State.Running.StartedAt
	r.poll("the old address has expired", func() bool { return time.Since(started.Time) > dnsCache+10*time.Second })
	if r.secrets == "" {
		r.balsa("feature upgrade")
	} else {
		r.must(r.password(), "kubectl", "exec", "--stdin", "balsa-2", "--", "/balsa", "feature", "upgrade",
			"--user=admin", "--password-file=/dev/stdin", "--ca-file=/etc/balsa/secure/ca.crt")
	}
	l.check()
}
