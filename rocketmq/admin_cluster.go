package rocketmq

import (
	"fmt"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/vfs"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

// The files admin_*.go serve mqadmin and the administrative clients. These send most requests to every broker and join
// the responses. Each request is therefore repeatable, covers the whole cluster, and names all queues by brokerName.

// rateTime is how long runtimeInfo measures the rates of messages.
const rateTime = 200 * time.Millisecond

// clusterInfo serves GetClusterInfo. Like the route of the cluster's name, it needs no permission.
func (s *Server) clusterInfo(r *request) (reply, error) {
	standard := r.Version >= wire.VersionStandardJSON
	brokers, names := wire.Object{}, []string{}
	for _, b := range s.brokersFor(r.ctx, r.conn) {
		brokers, names = append(brokers, wire.Member{Key: b.Name, Value: b.Data(standard)}), append(names, b.Name)
	}
	return reply{body: wire.JSON(wire.Object{
		{Key: "brokerAddrTable", Value: brokers},
		{Key: "clusterAddrTable", Value: map[string][]string{wire.Cluster: names}},
	})}, nil
}

func valueOf(c prometheus.Counter) float64 {
	var m dto.Metric
	_ = c.Write(&m) // cannot fail for a counter
	return m.GetCounter().GetValue()
}

// runtimeInfo serves GetBrokerRuntimeInfo, with the values that mqadmin clusterList shows.
func (s *Server) runtimeInfo(r *request) (reply, error) {
	if err := r.authorize(auth.OnCluster(opDescribe)); err != nil {
		return reply{}, err
	}
	began, sent, pulled := time.Now(), valueOf(s.m.sent), valueOf(s.m.pulled)
	if err := retry.Sleep(r.ctx, rateTime); err != nil {
		return reply{}, err
	}
	rate := func(c prometheus.Counter, before float64) string {
		return fmt.Sprintf("%.2f", (valueOf(c)-before)/time.Since(began).Seconds())
	}
	table := map[string]string{
		"brokerActive": "true", "brokerVersion": strconv.Itoa(wire.BrokerVersion), "brokerVersionDesc": "V5_3_3",
		"putTps": rate(s.m.sent, sent), "getTransferredTps": rate(s.m.pulled, pulled),
	}
	table["getTransferedTps"] = table["getTransferredTps"] // version 4 misspells the name
	if free, total, err := vfs.OS().Free(s.node.Config().DataDir()); err == nil && total > 0 {
		table["commitLogDiskRatio"] = fmt.Sprintf("%.4f", 1-float64(free)/float64(total))
	}
	// These values describe thread pools and a timer wheel, which Balsa does not have. mqadmin fails without them.
	for _, name := range []string{
		"sendThreadPoolQueueSize", "pullThreadPoolQueueSize", "ackThreadPoolQueueSize", "pageCacheLockTimeMills",
		"sendThreadPoolQueueHeadWaitTimeMills", "pullThreadPoolQueueHeadWaitTimeMills",
		"ackThreadPoolQueueHeadWaitTimeMills",
		"timerReadBehind", "timerOffsetBehind", "timerCongestNum", "timerEnqueueTps", "timerDequeueTps",
	} {
		table[name] = "0"
	}
	return reply{body: wire.JSON(map[string]any{"table": table})}, nil
}

// nameServerSetting serves PutKVConfig, GetKVConfig and DeleteKVConfig. mqadmin uses them to keep the broker names of
// an ordered topic fixed. The queues in Balsa's routes never change their names, so nothing is stored.
func (s *Server) nameServerSetting(r *request) (reply, error) {
	if err := r.authorize(auth.OnRocketMQTopic(opDescribe, r.Text("key"))); err != nil {
		return reply{}, err
	}
	switch {
	case r.Code == wire.GetKVConfig:
		return reply{code: wire.QueryNotFound, remark: "the name server has no such setting"}, nil
	case r.Code == wire.PutKVConfig && r.Text("namespace") != "ORDER_TOPIC_CONFIG":
		return reply{}, refuse(wire.RequestNotSupported, "Balsa does not store settings for the name server")
	}
	return reply{}, nil
}
