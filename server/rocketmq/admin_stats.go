package rocketmq

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/traffic"
	"github.com/balsa-broker/balsa/service/auth"
)

// Tools add up the statistics of all brokers, so each broker reports only the traffic of its own connections. A member
// of a team gets only that of its team.

// statisticKinds lists the statistics of ViewBrokerStats, without their suffixes _NUMS and _SIZE.
var statisticKinds = map[string]traffic.Kind{
	"TOPIC_PUT": traffic.Sends, "GROUP_GET": traffic.Pulls, "SNDBCK_PUT": traffic.SendBacks,
	"BROKER_PUT": traffic.Sends, "BROKER_GET": traffic.Pulls,
}

// brokerStats serves ViewBrokerStats. The key is the name of the cluster, a topic, or TOPIC@GROUP.
func (s *Server) brokerStats(r *request) (reply, error) {
	name, inBytes := strings.CutSuffix(r.Text("statsName"), "_SIZE")
	kind, known := statisticKinds[strings.TrimSuffix(name, "_NUMS")]
	key, rights := traffic.Key{Kind: kind}, []auth.Right{r.onHome(opDescribe)}
	switch {
	case !known || strings.HasPrefix(name, "BROKER_"):
	case kind == traffic.Sends:
		key.Topic = r.Text("statsKey")
		rights, known = []auth.Right{r.onTopic(opDescribe, key.Topic)}, key.Topic != ""
	default:
		key.Topic, key.Group, _ = strings.Cut(r.Text("statsKey"), "@")
		rights = []auth.Right{r.onTopic(opDescribe, key.Topic), r.onGroup(opDescribe, key.Group)}
		known = key.Topic != ""
	}
	if err := r.authorize(rights...); err != nil {
		return reply{}, err
	}
	stats, counted := traffic.Stats{}, true
	if known && key.Topic == "" {
		stats = s.traffic.ReadAll(r.space().VHost(), kind)
	} else {
		key.Topic = r.stored(key.Topic)
		stats, counted = s.traffic.Read(key)
	}
	if !known || !counted {
		return reply{}, refuse(wire.SystemError, "the broker does not keep the statistic %.100q for %.400q",
			r.Text("statsName"), r.Text("statsKey"))
	}
	item := func(x traffic.Sum) map[string]any {
		sum := x.Messages
		if inBytes {
			sum = x.Bytes
		}
		return map[string]any{"sum": sum, "tps": x.PerSecond(sum), "avgpt": float64(sum) / float64(max(x.Requests, 1))}
	}
	return reply{body: wire.JSON(map[string]any{
		"statsMinute": item(stats.Minute), "statsHour": item(stats.Hour), "statsDay": item(stats.Day),
	})}, nil
}

// absentParts are values of the runtime information that describe thread pools, a shared commit log and a timer wheel.
// Balsa has none of these, but mqadmin and rocketmq-exporter fail without the values.
var absentParts = strings.Fields(`
	sendThreadPoolQueueSize sendThreadPoolQueueCapacity sendThreadPoolQueueHeadWaitTimeMills
	pullThreadPoolQueueSize pullThreadPoolQueueCapacity pullThreadPoolQueueHeadWaitTimeMills
	queryThreadPoolQueueSize queryThreadPoolQueueCapacity queryThreadPoolQueueHeadWaitTimeMills
	ackThreadPoolQueueSize ackThreadPoolQueueHeadWaitTimeMills startAcceptSendRequestTimeStamp
	commitLogMinOffset commitLogMaxOffset dispatchBehindBytes dispatchMaxBuffer pageCacheLockTimeMills
	remainTransientStoreBufferNumbs timerReadBehind timerOffsetBehind timerCongestNum timerEnqueueTps timerDequeueTps`)

// runtimeInfo serves GetBrokerRuntimeInfo. rocketmq-exporter depends on the exact formats.
func (s *Server) runtimeInfo(r *request) (reply, error) {
	if err := r.authorize(r.onHome(opDescribe)); err != nil {
		return reply{}, err
	}

	// The disk is shared by all teams, so a member gets the figures of an empty one.
	disk := diskInfo{oldestMillis: time.Now().UnixMilli()}
	if !r.space().IsTeam() {
		var err error
		if disk, err = s.diskInfo(); err != nil {
			return reply{}, err
		}
	}

	used := fmt.Sprintf("%.4f", (disk.totalGiB-disk.freeGiB)/cmp.Or(disk.totalGiB, 1))
	table := map[string]string{
		"brokerActive": "true", "brokerVersion": strconv.Itoa(wire.BrokerVersion), "brokerVersionDesc": "V5_3_3",
		"commitLogDiskRatio": used, "consumeQueueDiskRatio": used,
		"commitLogDirCapacity":     fmt.Sprintf("Total : %.1f GiB, Free : %.1f GiB.", disk.totalGiB, disk.freeGiB),
		"remainHowManyDataToFlush": fmt.Sprint(disk.backlogBytes, " B"),
		"earliestMessageTimeStamp": strconv.FormatInt(disk.oldestMillis, 10),
	}
	for _, name := range absentParts {
		table[name] = "0"
	}
	for name, value := range describeTraffic(s.traffic.Broker(r.space().VHost())) {
		table[name] = fmt.Sprint(value)
	}
	return reply{body: wire.JSON(map[string]any{"table": table})}, nil
}

// diskInfo describes the data of all clients of this broker.
type diskInfo struct {
	totalGiB, freeGiB          float64
	backlogBytes, oldestMillis int64
}

func (s *Server) diskInfo() (diskInfo, error) {
	free, total, err := vfs.OS().Free(s.node.Config().DataDir())
	return diskInfo{
		totalGiB: float64(total) / (1 << 30), freeGiB: float64(free) / (1 << 30), backlogBytes: int64(s.backlog.size()),
		oldestMillis: s.features.oldest.time(s.userPartitions, s.logs.FirstTime),
	}, err
}

func describeTraffic(b traffic.Broker) map[string]any {
	rates := func(sums [3]traffic.Sum) string {
		rate := func(i int) float64 { return sums[i].PerSecond(sums[i].Messages) }
		return fmt.Sprintf("%.2f %.2f %.2f", rate(0), rate(1), rate(2))
	}
	var found, all [3]traffic.Sum // these count each pull as one message
	for i, sum := range b.Pulls.Recent {
		found[i] = traffic.Sum{Messages: sum.Requests, Span: sum.Span}
		all[i] = traffic.Sum{Messages: sum.Requests + b.EmptyPulls[i].Messages, Span: sum.Span}
	}
	var latencies []string
	for i, class := range traffic.LatencyClasses {
		latencies = append(latencies, fmt.Sprintf("[%s]:%d", class.Name, b.Latencies[i]))
	}
	sent := b.Sends.Total
	return map[string]any{
		"bootTimestamp": b.Started.UnixMilli(), "runtime": time.Since(b.Started).Round(time.Second),
		"putTps": rates(b.Sends.Recent), "getTransferredTps": rates(b.Pulls.Recent),
		"getTransferedTps": rates(b.Pulls.Recent), // version 4 misspells the name
		"getFoundTps":      rates(found), "getMissTps": rates(b.EmptyPulls), "getTotalTps": rates(all),
		"msgPutTotalTodayNow": sent.Messages, "msgGetTotalTodayNow": b.Pulls.Total.Messages,
		"msgPutTotalTodayMorning": b.Sends.BeforeToday, "msgPutTotalYesterdayMorning": b.Sends.BeforeYesterday,
		"msgGetTotalTodayMorning": b.Pulls.BeforeToday, "msgGetTotalYesterdayMorning": b.Pulls.BeforeYesterday,
		"putMessageTimesTotal": sent.Messages, "putMessageSizeTotal": sent.Bytes,
		"putMessageAverageSize":    sent.Bytes / max(sent.Messages, 1),
		"putMessageDistributeTime": strings.Join(latencies, " "),
		"putMessageEntireTimeMax":  b.SlowestSend.Milliseconds(),
		"getMessageEntireTimeMax":  b.SlowestRead.Milliseconds(),
	}
}
