package operations

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// The Kafka client reports a refused write or deletion by an error code that has several causes. The topic's settings
// show which one applies.

// TopicSettings returns the effective settings of a topic, or none if they cannot be read.
func TopicSettings(ctx context.Context, adm Client, topic string) map[string]string {
	settings := map[string]string{}
	described, _ := adm.DescribeTopicConfigs(ctx, topic)
	for _, r := range described {
		for _, c := range r.Configs {
			settings[c.Key] = c.MaybeValue()
		}
	}
	return settings
}

// WhyReadOnly explains an error for a topic whose config.MirrorName is mirror. It returns "" for any other cause.
func WhyReadOnly(mirror string, err error) string {
	switch {
	case mirror == "":
	case errors.Is(err, kerr.PolicyViolation):
		return fmt.Sprintf("the topic is a read-only copy in mirror %s; make the change in the source, or run "+
			"balsa mirror promote %[1]s first", mirror)
	case errors.Is(err, kerr.NotEnoughReplicas):
		return fmt.Sprintf("mirror %s is promoting the topic; see balsa mirror status %[1]s", mirror)
	}
	return ""
}

// WhyNotTrimmed explains an error of DeleteRecords. It returns "" if the error's own text is enough.
func WhyNotTrimmed(ctx context.Context, adm Client, topic string, err error) string {
	if !errors.Is(err, kerr.PolicyViolation) && !errors.Is(err, kerr.NotEnoughReplicas) {
		return ""
	}
	switch settings := TopicSettings(ctx, adm, topic); {
	case settings[config.MirrorName] != "", errors.Is(err, kerr.NotEnoughReplicas):
		return WhyReadOnly(settings[config.MirrorName], err)
	case len(settings) == 0:
		return "the topic is only compacted, is a mirror's copy, or stores a queue with unacknowledged messages"
	case config.HoldsRegistry(settings):
		return "the topic holds the schema registry; use balsa schema delete"
	case settings[meta.QueueConfig] != "":
		return "the topic stores a queue with unacknowledged messages; the other messages were deleted, so " +
			"try again once these are acknowledged"
	}
	return "its cleanup.policy keeps the newest record of each key; allow deletion with " +
		"balsa topic alter " + topic + " -c cleanup.policy=compact,delete"
}
