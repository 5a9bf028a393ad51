package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
)

// RebuildReplica starts to rebuild a broker's replica from the other replicas. Without apply it only returns the plan.
func (c Client) RebuildReplica(ctx context.Context, topic string, partition, broker int32, apply bool) (*Rebuild, error) {
	path := fmt.Sprintf("/v1/rebuild/%s/%d/%d", url.PathEscape(topic), partition, broker)
	return fetch[Rebuild](ctx, c, postIf(apply), path, RebuildHeader)
}

// RecoverPartition recovers a partition from the log of one broker, or from the best log if broker is -1. This may lose
// data. Without apply it only returns the plan.
func (c Client) RecoverPartition(ctx context.Context, topic string, partition, broker int32, apply bool) (*RecoveryPlan, error) {
	path := fmt.Sprintf("/v1/recovery/%s/%d", url.PathEscape(topic), partition)
	if broker >= 0 {
		path += fmt.Sprintf("?node=%d", broker)
	}
	return fetch[RecoveryPlan](ctx, c, postIf(apply), path, AcceptHeader)
}

// RecoverTopic is RecoverPartition for every partition of a topic that needs it. An empty topic means all topics.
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
