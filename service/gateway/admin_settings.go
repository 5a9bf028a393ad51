package gateway

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/share"
)

// SettingsChange is a client's change of the settings of one resource.
type SettingsChange struct {
	admin.SettingsChange
	Malformed error
	// TopicsOfGroup lists the topics that a share group has read. It is required for the settings of a group.
	TopicsOfGroup func(group string) ([]string, error)
}

// ChangeSettings changes the settings of a topic, a group, a client metrics subscription, one broker or all brokers.
func (a *Admin) ChangeSettings(ctx context.Context, change SettingsChange) error {
	g := a.s.g
	var set map[string]*string

	// An edit of a list proposes the whole new list, so such edits run one at a time.
	locked := false
	defer func() {
		if locked {
			g.listEdits.Unlock()
		}
	}()

	return administerOne(ctx, a, &change, steps[*SettingsChange]{
		permit: a.permitSettings,
		validate: func(c *SettingsChange) (err error) {
			if c.Malformed != nil {
				return c.Malformed
			}
			if slices.ContainsFunc(c.Edits, admin.SettingEdit.EditsList) {
				g.listEdits.Lock()
				locked = true
			}
			set, err = g.resolveSettings(c.SettingsChange)
			return err
		},
		commit: oneByOne(func(c *SettingsChange) error {
			return g.o.Cluster.AlterConfigs(ctx, int8(c.Kind), c.Name, set, c.ReplaceAll)
		}),
		audit: auditSettings(change.ReplaceAll),
	})
}

// ChangeLogLevels authorizes and logs a change of this broker's log levels, which are not in the metadata. The caller
// validates it in Malformed, and makes it in the function set.
func (a *Admin) ChangeLogLevels(ctx context.Context, change SettingsChange, set func()) error {
	change.Kind = kmsg.ConfigResourceTypeBrokerLogger
	return administerOne(ctx, a, &change, steps[*SettingsChange]{
		permit:   a.permitSettings,
		validate: func(c *SettingsChange) error { return c.Malformed },
		commit:   oneByOne(func(*SettingsChange) error { set(); return nil }),
		audit:    auditSettings(false),
	})
}

func auditSettings(replaceAll bool) func([]*SettingsChange) []string {
	did := "changed the settings of"
	if replaceAll {
		did = "replaced the settings of"
	}
	return listed(did, func(c *SettingsChange) subject {
		details := mapped(c.Edits, func(e admin.SettingEdit) string { return settingText(c.Kind, e) })
		return subject{fmt.Sprintf("%v %s", c.Kind, c.Name), details}
	})
}

// resolveSettings validates a change, and returns the values to store. It adds the checks that need a service to
// those of package cluster.
func (g *Gateway) resolveSettings(c admin.SettingsChange) (map[string]*string, error) {
	rules := g.o.Cluster.SettingsRules()
	rules.Config = g.o.Config()
	set, stored, err := rules.Resolve(c)
	if err != nil {
		return nil, err
	}

	img := rules.Image
	switch c.Kind {
	case kmsg.ConfigResourceTypeGroupConfig:
		for name, value := range set {
			if value == nil {
				continue
			}
			if err := share.CheckSetting(name, *value, img, rules.Config); err != nil {
				return nil, err
			}
		}
	case kmsg.ConfigResourceTypeBroker:
		// The files of another broker are not known here.
		if id, ok := brokerID(c.Name); ok && id == rules.Self {
			// With returns a usable configuration even if some stored setting is invalid.
			current := img.BrokerConfig[id]
			before, _ := rules.Config.With(img.ClusterConfig, current)
			after, _ := rules.Config.With(img.ClusterConfig, meta.Altered(current, set, c.ReplaceAll))
			if err := auth.CheckTLSChange(before, after); err != nil {
				return nil, refuse(kerr.InvalidRequest, "%v", err)
			}
		}
	}
	return stored, nil
}

func brokerID(name string) (int32, bool) {
	id, err := strconv.ParseInt(name, 10, 32)
	return int32(id), err == nil
}

// permitSettings authorizes a change. It may remove an edit that changes nothing; see changesEndpoints.
func (a *Admin) permitSettings(c *SettingsChange) error {
	needed := auth.OnCluster(kmsg.ACLOperationAlterConfigs)
	switch c.Kind {
	case kmsg.ConfigResourceTypeTopic:
		needed = onTopic(kmsg.ACLOperationAlterConfigs, c.Name)
	case kmsg.ConfigResourceTypeGroupConfig:
		needed = onGroup(kmsg.ACLOperationAlterConfigs, c.Name)
	}
	if err := a.authorize(needed); err != nil || !a.isChecked() {
		return err
	}

	// Some settings need the same permission as a change of ACLs: those with which a user could grant themselves all
	// permissions, the ownership of the schema registry's topic, and ZeroMQ endpoints, which can act as any user.
	img := a.s.g.o.Image()
	privileged := false
	switch c.Kind {
	case kmsg.ConfigResourceTypeTopic:
		t := img.Topic(c.Name)
		privileged = c.changesRegistryOwner(t) || c.changesEndpoints(t)
	case kmsg.ConfigResourceTypeBroker:
		privileged = c.changesPrivileges(img)
	case kmsg.ConfigResourceTypeGroupConfig:
		return a.permitDeadLetterTopic(img, c)
	}
	if privileged {
		return a.authorize(alterCluster)
	}
	return nil
}

// changesRegistryOwner reports whether the edits change config.SchemaRegistry of a topic, which may be nil. Tools
// repeat the present value, and a request that omits the setting keeps it.
func (c *SettingsChange) changesRegistryOwner(t *meta.Topic) bool {
	return slices.ContainsFunc(c.Edits, func(e admin.SettingEdit) bool {
		if e.Name != config.SchemaRegistry {
			return false
		}
		hasValue := e.Op != kmsg.IncrementalAlterConfigOpDelete && e.Value != nil
		holds := hasValue && config.HoldsRegistry(map[string]string{config.SchemaRegistry: *e.Value})
		return holds != t.HoldsRegistry()
	})
}

// changesEndpoints is like changesRegistryOwner for config.ZeroMQEndpoints. It removes an unchanged value from the
// edits, because that value could undo a concurrent change.
func (c *SettingsChange) changesEndpoints(t *meta.Topic) bool {
	var others []admin.SettingEdit
	for _, e := range c.Edits {
		if e.Name != config.ZeroMQEndpoints {
			others = append(others, e)
			continue
		}
		sets := e.Value != nil && e.Op == kmsg.IncrementalAlterConfigOpSet
		if t == nil || !sets || *e.Value != t.Configs[config.ZeroMQEndpoints] {
			return true
		}
	}
	c.Edits = others
	return false
}

// changesPrivileges reports whether a change of broker settings names one of config.PrivilegeSettings, or replaces all
// settings while one of these is set.
func (c *SettingsChange) changesPrivileges(img *meta.Image) bool {
	var current map[string]string // stays empty for an invalid ID, which the validation refuses
	if c.Name == "" {
		current = img.ClusterConfig
	} else if id, ok := brokerID(c.Name); ok {
		current = img.BrokerConfig[id]
	}

	return slices.ContainsFunc(config.PrivilegeSettings(), func(name string) bool {
		_, isSet := current[name]
		isNamed := slices.ContainsFunc(c.Edits, func(e admin.SettingEdit) bool { return e.Name == name })
		return isNamed || (isSet && c.ReplaceAll)
	})
}

// permitDeadLetterTopic authorizes a change of a group's dead-letter topic. The check happens here because the brokers
// later create and write that topic without a client.
func (a *Admin) permitDeadLetterTopic(img *meta.Image, c *SettingsChange) error {
	current := strings.TrimSpace(img.GroupConfig(c.Name)[config.DeadLetterTopic])
	for _, e := range c.Edits {
		if e.Name != config.DeadLetterTopic || e.Value == nil {
			continue
		}
		topic := strings.TrimSpace(*e.Value)
		if topic == "" || topic == current {
			continue
		}

		needed := []auth.Right{onTopic(kmsg.ACLOperationWrite, topic)}
		if img.Topic(topic) == nil {
			needed = append(needed, onTopic(kmsg.ACLOperationCreate, topic))
		}
		if err := a.authorize(needed...); err != nil {
			return err
		}

		// The topic receives copies of what the group reads.
		sources, err := c.TopicsOfGroup(c.Name)
		if err != nil {
			return err
		}
		read := func(source string) auth.Right { return onTopic(kmsg.ACLOperationRead, source) }
		if err := a.authorize(mapped(sources, read)...); err != nil {
			return err
		}
	}
	return nil
}
