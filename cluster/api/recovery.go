package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
)

// RebuildReplica starts to rebuild a broker's replica from the other replicas. If apply is false, it only returns the
// plan.
func (c Client) RebuildReplica(
	ctx context.Context, topic string, partition, broker int32, apply bool,
) (*Rebuild, error) {
	path := fmt.Sprintf("/v1/rebuild/%s/%d/%d", url.PathEscape(topic), partition, broker)
	return fetch[Rebuild](ctx, c, postIf(apply), path, RebuildHeader)
}

// RecoverPartition recovers a partition from the log of one broker, or from the best log if broker is -1. This may lose
// data. If apply is false, it only returns the plan.
func (c Client) RecoverPartition(
	ctx context.Context, topic string, partition, broker int32, apply bool,
) (*RecoveryPlan, error) {
	path := fmt.Sprintf("/v1/recovery/%s/%d", url.PathEscape(topic), partition)
	if broker >= 0 {
		path += fmt.Sprintf("?node=%d", broker)
	}
	return fetch[RecoveryPlan](ctx, c, postIf(apply), path, AcceptHeader)
}

// RecoverTopic recovers, like RecoverPartition, every partition of a topic that needs recovery. An empty topic name
// means all topics.
func (c Client) RecoverTopic(ctx context.Context, topic string, apply bool) (plans []*RecoveryPlan, err error) {
	path := "/v1/recovery"
	if topic != "" {
		path += "/" + url.PathEscape(topic)
	}
	_, err = c.call(ctx, postIf(apply), path, AcceptHeader, nil, &plans)
	return plans, err
}

func postIf(apply bool) string {
	if apply {
		return http.MethodPost
	}
	return http.MethodGet
}

// Rebuild describes the rebuild of one replica, or why it is refused.
type Rebuild struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Node      int32   `json:"broker"`
	Replica   uint64  `json:"replica"`             // the replica that is replaced
	Others    []int32 `json:"others"`              // the brokers of the other in-sync voters, the leader first
	HandsOver bool    `json:"hands_over"`          // the replica is the leader, and transfers leadership first
	Refused   string  `json:"refused,omitempty"`   // why the rebuild is not possible now
	Successor uint64  `json:"successor,omitempty"` // the new replica, or 0 if nothing was changed
}

// RecoveryPlan describes the replicas of a partition, and what a recovery from one of their logs would lose.
type RecoveryPlan struct {
	Topic     string            `json:"topic"`
	Partition int32             `json:"partition"`
	Replicas  []RecoveryReplica `json:"replicas"`
	Choice    int32             `json:"choice"`            // the broker whose log is used, or -1
	Loss      *RecoveryLoss     `json:"loss,omitempty"`    // what this choice loses
	Refused   string            `json:"refused,omitempty"` // why a recovery is impossible or unnecessary
	Chosen    bool              `json:"chosen"`            // the choice is committed to the metadata
}

// DiskReplaced is the state of a replica on an earlier disk of its broker, which usually has a successor there.
const DiskReplaced = "its disk was replaced"

// RecoveryReplica is one replica in a RecoveryPlan.
type RecoveryReplica struct {
	Node int32  `json:"broker"`
	ID   uint64 `json:"replica"`
	// State is "not heard", "not open yet", "its disk was replaced", "damaged", "unclean", "clean" or "clean, leader".
	State     string `json:"state"`
	LastTerm  uint64 `json:"last_term"`
	LastIndex uint64 `json:"last_index"`
	LogEnd    int64  `json:"log_end"`
}

// RecoveryLoss describes the records that a recovery loses, as far as they are known.
type RecoveryLoss struct {
	FromOffset int64  `json:"from_offset"`
	KnownLost  int64  `json:"known_lost"` // acknowledged records that are known to be lost
	AtMost     string `json:"at_most"`
	Unheard    int32  `json:"replicas_not_heard"`
}
