package schema

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/schema/registry"
	"github.com/balsa-broker/balsa/service/schema/topiclog"
)

// defaultGroup is the group in which the servers of Confluent's registry and of Karapace elect their writer.
const defaultGroup = "schema-registry"

const minReplicas = 3

// topicSettings returns the settings of a topic that the registry owns.
func topicSettings() map[string]string {
	return map[string]string{
		config.SchemaRegistry: "true",
		"cleanup.policy":      "compact",
		"max.message.bytes":   strconv.Itoa(topiclog.MaxBatchBytes),
	}
}

// stateOf returns one of the states of api.RegistryStatus. The topic may be nil.
func stateOf(t *meta.Topic) string {
	switch {
	case t == nil:
		return api.RegistryUnused
	case t.Mirrored():
		return api.RegistryMirrored
	case t.HoldsRegistry():
		return api.RegistryOwned
	}
	return api.RegistryForeign
}

// whyReadOnly returns the reason why the brokers may not write to the topic (rule G6), or the empty string.
func (s *instance) whyReadOnly(t *meta.Topic) string {
	name := s.o.Node.Config().SchemaTopic() // as the clients of the virtual host know it
	switch state := stateOf(t); state {
	case api.RegistryMirrored:
		return "the topic " + name + " is a mirror of another cluster; make changes there, or promote the mirror"
	case api.RegistryForeign:
		return "the topic " + name + " belongs to another registry; stop that registry, and run `balsa schema adopt`"
	case api.RegistryUnused:
		return s.whyNotCreate()
	}
	return ""
}

// whyNotCreate names a mirror that would copy the topic. With a topic of its own, this cluster would assign the IDs of
// the copied records to other schemas.
func (s *instance) whyNotCreate() string {
	img, topic := s.o.Node.Image(), s.follower.TopicName()
	for _, name := range img.MirrorNames() {
		if m := img.Mirror(name); m.Phase.Copies() && config.ResolveMirror(m.Settings).CopiesTopic(topic) {
			return fmt.Sprintf("the mirror %s copies the topic %s as soon as its source has it; to keep "+
				"separate schemas here, run `balsa mirror alter %[1]s --exclude-topics %[2]s`, "+
				"adding any earlier exclusions", name, topic)
		}
	}
	return ""
}

// ensureTopic returns the topic if the registry owns it, and creates it if there is none.
func (s *instance) ensureTopic(ctx context.Context) (*meta.Topic, error) {
	n := s.o.Node
	t := s.follower.Topic()
	if reason := s.whyReadOnly(t); reason != "" {
		return nil, registry.ReadOnlyError(reason)
	}
	if t != nil {
		return t, nil
	}
	spec := admin.TopicSpec{
		Name: s.follower.TopicName(), Partitions: 1, ReplicationFactor: -1, Configs: topicSettings(),
	}
	// Every record with a schema depends on this topic, so a low default for other topics does not apply.
	if factor := n.Config().DefaultReplicationFactor(); factor > 0 {
		spec.ReplicationFactor = max(factor, int16(min(minReplicas, len(n.Image().Brokers))))
	}
	topics, errs := n.Admin.CreateTopics(ctx, []admin.TopicSpec{spec}, false)
	if refusal, ok := errors.AsType[*meta.Error](errs[0]); ok && s.vhost != meta.DefaultVHost && isFinal(refusal) {
		return nil, registry.NotPermitted.Errorf("The registry's topic cannot be created: %v", refusal)
	}
	if errs[0] != nil { // If another request has created it, the next attempt finds it.
		return nil, fmt.Errorf("creating the topic %s: %w", spec.Name, errs[0])
	}
	return topics[0], nil
}

// isFinal reports whether the creation of a team's topic was refused by a limit or by the feature level.
func isFinal(refusal *meta.Error) bool {
	return refusal.Code == kerr.PolicyViolation.Code || refusal.Code == kerr.UnsupportedVersion.Code
}

// adopt takes the topic over from another registry, whose servers are the members of a group. It may be repeated.
func (s *instance) adopt(ctx context.Context, c *call, group string) error {
	name := s.o.Node.Config().SchemaTopic()
	err := s.session(nil, c).Require(auth.OnVHost(kmsg.ACLOperationAlter, s.vhost),
		auth.OnRecords(kmsg.ACLOperationAlterConfigs, s.follower.TopicName()))
	if err != nil {
		return err
	}
	view, err := s.catchUp(ctx)
	if err != nil {
		return err
	}
	switch stateOf(view.Topic) {
	case api.RegistryUnused:
		return registry.NotPermitted.Errorf("There is no topic %s to adopt. The first registration creates it.", name)
	case api.RegistryForeign:
		if err := s.takeOver(ctx, view, group); err != nil {
			return err
		}
	}
	_, err = s.forward(ctx, c)
	return err
}

func (s *instance) takeOver(ctx context.Context, view *topiclog.View, group string) error {
	name := s.o.Node.Config().SchemaTopic()
	if view.State.Unreadable > 0 && view.State.Len() == 0 {
		return registry.NotPermitted.Errorf("The topic %s has no schemas, but %d other records, which compaction could "+
			"delete. Set balsa.schema.topic to another name.", name, view.State.Unreadable)
	}
	members, err := s.countMembers(ctx, group)
	// The lookup may have created the topic of the offsets, whose coordinator is then still loading.
	for kerr.IsRetriable(err) && retry.Sleep(ctx, 50*time.Millisecond) == nil {
		members, err = s.countMembers(ctx, group)
	}
	if err != nil {
		return fmt.Errorf("describing the group %s: %w", group, err)
	}
	if members > 0 {
		return registry.NotPermitted.Errorf("Another registry is still running, because the group %s has members (%d). "+
			"Stop all its servers first.", group, members)
	}
	set := map[string]*string{}
	for setting, value := range topicSettings() {
		set[setting] = &value
	}
	err = s.o.Node.Admin.AlterConfigs(ctx, admin.ResourceTopic, view.Topic.Name, set, false)
	if refusal, ok := errors.AsType[*meta.Error](err); ok && !kerr.IsRetriable(kerr.ErrorForCode(refusal.Code)) {
		return registry.NotPermitted.Errorf("The topic %s cannot be adopted: %v", name, err)
	}
	return err
}

func (s *instance) countMembers(ctx context.Context, group string) (int, error) {
	group = meta.Qualify(s.vhost, group)
	coordinator, err := s.o.FindCoordinator(ctx, group)
	if err != nil {
		return 0, err
	}
	response, err := s.o.Node.Forward(ctx, coordinator, &kmsg.DescribeGroupsRequest{Groups: []string{group}})
	if err != nil {
		return 0, err
	}
	groups := response.(*kmsg.DescribeGroupsResponse).Groups
	if len(groups) != 1 {
		return 0, errors.New("the coordinator did not describe it")
	}
	return len(groups[0].Members), kerr.ErrorForCode(groups[0].ErrorCode)
}
