package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/segment/remote"
)

// Kinds of resources, with Kafka's numbers.
const (
	ResourceTopic         int8 = 2
	ResourceBroker        int8 = 4
	ResourceClientMetrics int8 = 16
	ResourceGroup         int8 = 32
)

// SettingsChange is a client's request to change the settings of one resource.
type SettingsChange struct {
	Kind kmsg.ConfigResourceType
	// Name is that of a topic, group or client metrics subscription, a broker's ID, or "" for all brokers.
	Name  string
	Edits []SettingEdit
	// ReplaceAll removes the settings that Edits does not name.
	ReplaceAll bool
}

// SettingEdit sets or deletes a setting, or adds elements to a list or removes them.
type SettingEdit struct {
	Name  string
	Op    kmsg.IncrementalAlterConfigOp
	Value *string
}

// EditsList reports whether the result of the edit depends on the setting's current value.
func (e SettingEdit) EditsList() bool {
	return e.Op == kmsg.IncrementalAlterConfigOpAppend || e.Op == kmsg.IncrementalAlterConfigOpSubtract
}

// SettingsRules validates changes of settings against one version of the metadata.
type SettingsRules struct {
	Image  *meta.Image
	Config *config.Broker
	Self   int32
	Remote *remote.Client // nil without an object store
}

// SettingsRules returns the rules for the newest image.
func (ad *Admin) SettingsRules() SettingsRules {
	return SettingsRules{Image: ad.metadata.Image(), Config: ad.metadata.Config(), Self: ad.self, Remote: ad.opt.Remote}
}

// AlterConfigs sets configuration keys, and removes those whose value is nil. The resource is a topic, a group, a
// client metrics subscription, a broker ID ("1"), or "" for the whole cluster.
func (ad *Admin) AlterConfigs(
	ctx context.Context, resourceType int8, resource string, set map[string]*string, replaceAll bool,
) error {
	cmd, everywhere, err := ad.SettingsRules().command(resourceType, resource, set, replaceAll)
	if err != nil {
		return err
	}
	if _, err := ad.ctl.Propose(ctx, cmd); err != nil || !everywhere {
		return err
	}

	// Wait until every broker has the new settings. A share group's start offset is fixed by its first fetch, which any
	// broker may serve, and broker settings such as super.users control access. Every broker enforces a topic's schema
	// rules for its own publishers, and opens its ZeroMQ ports.
	return ad.lease.Everywhere(ctx)
}

// Resolve turns a client's edits into new values, and into those for Admin.AlterConfigs, in which a placeholder
// replaces each secret. It makes all checks of that method and of the controller, so that a dry run refuses what the
// change would.
func (r SettingsRules) Resolve(c SettingsChange) (values, stored map[string]*string, err error) {
	t, err := r.target(c.Kind, c.Name)
	if err != nil {
		return nil, nil, err
	}
	values, err = t.values(c.Edits)
	if err != nil {
		return nil, nil, err
	}
	if t.scope == config.ScopeBroker {
		err = r.checkBroker(t, values, c.ReplaceAll)
	} else {
		err = checkKnown(t.scope, values)
	}
	if err != nil {
		return nil, nil, invalidConfig(err)
	}

	stored = maps.Clone(values)
	for name, value := range values {
		if setting := config.Lookup(t.scope, name); setting != nil && setting.Sensitive && value != nil {
			stored[name] = new("[hidden]")
		}
	}

	cmd, _, err := r.command(int8(c.Kind), c.Name, stored, c.ReplaceAll)
	if err == nil {
		_, _, err = meta.Apply(r.Image, r.Image.Version+1, cmd)
	}
	return values, stored, err
}

// command validates new values, and returns the command that stores them. The result everywhere is true if the change
// is complete only when every broker has it.
func (r SettingsRules) command(
	kind int8, name string, set map[string]*string, replaceAll bool,
) (cmd meta.Command, everywhere bool, err error) {
	for _, setting := range config.RocketMQResourceSettings() {
		if set[setting] != nil {
			err = r.Image.NeedsLevel(meta.PopLevel, "The settings for RocketMQ clients")
		}
	}
	if err != nil {
		return nil, false, invalidConfig(err)
	}

	switch kind {
	case ResourceTopic:
		return r.topicCommand(name, set, replaceAll)
	case ResourceBroker:
		cmd, err = r.brokerCommand(name, set, replaceAll)
	case ResourceGroup:
		err = config.ValidateGroup(altered(config.ScopeGroup, r.Image.GroupConfig(name), set, replaceAll), r.Config)
		cmd = meta.SetGroupConfigs{Group: name, Set: set, ReplaceAll: replaceAll}
	case ResourceClientMetrics:
		key := meta.ClientMetricsKey(name)
		next := altered(config.ScopeClientMetrics, r.Image.GroupConfig(key), set, replaceAll)
		err = config.ValidateClientMetrics(next)
		cmd = meta.SetGroupConfigs{Group: key, Set: set, ReplaceAll: replaceAll}
	default:
		err = refuse(kerr.InvalidRequest, "resource type %d has no configuration", kind)
	}
	return cmd, kind != ResourceClientMetrics, invalidConfig(err)
}

func (r SettingsRules) topicCommand(
	name string, set map[string]*string, replaceAll bool,
) (cmd meta.Command, everywhere bool, err error) {
	t := r.Image.Topic(name)
	if t == nil {
		return nil, false, meta.ErrUnknownTopic
	}

	// Compute the settings after the change. Some of them survive a replacement of all settings.
	if replaceAll {
		set = keepHold(t, set)
	}
	set = meta.KeepRegistry(t.Configs, set, replaceAll)
	next := altered(config.ScopeTopic, t.Configs, set, replaceAll)
	if err := meta.KeepQueue(t.Configs, next, replaceAll); err != nil {
		return nil, false, err
	}

	err = cmp.Or(
		config.ValidateTierChange(t.Configs, next),
		meta.CheckRegistryTopic(next, len(t.Partitions), t.Internal),
		config.ValidateTopic(next, r.Config),
		meta.CheckQueueTopic(next),
		r.Image.CheckEndpoints(t.Name, next),
		validateTiering(next, r.Remote),
	)
	if err == nil && config.IsPaused(next) != config.IsPaused(t.Configs) {
		err = r.Image.NeedsLevel(meta.StandbyLevel, "Paused queues")
	}
	everywhere = config.SchemaRulesOf(next) != t.Schema ||
		next[config.ZeroMQEndpoints] != t.Configs[config.ZeroMQEndpoints] ||
		next[config.RocketMQPerm] != t.Configs[config.RocketMQPerm]
	return meta.SetTopicConfigs{Topic: t.ID, Set: set, ReplaceAll: replaceAll}, everywhere, invalidConfig(err)
}

func (r SettingsRules) brokerCommand(name string, set map[string]*string, replaceAll bool) (meta.Command, error) {
	node := int32(-1)
	if name != "" {
		id, err := strconv.ParseInt(name, 10, 32)
		if err != nil || r.Image.Brokers[int32(id)] == nil {
			return nil, refuse(kerr.BrokerIDNotRegistered, "broker %.100s is not registered", name)
		}
		node = int32(id)
	}

	for setting, value := range set {
		if value == nil {
			continue
		}
		if err := config.ValidateBroker(setting, *value); err != nil {
			return nil, err
		}
	}
	if err := checkSchemaTopic(node, set); err != nil {
		return nil, err
	}

	if replaceAll && node < 0 {
		set = keepPrivileges(r.Image.ClusterConfig, set)
	}
	return meta.SetBrokerConfigs{Node: node, Set: set, ReplaceAll: replaceAll}, nil
}

// altered returns the settings to validate after a change. It omits the unchanged ones that this version does not
// accept, because another version may have written them.
func altered(scope config.Scope, current map[string]string, set map[string]*string, replaceAll bool) map[string]string {
	next := meta.Altered(current, set, replaceAll)
	maps.DeleteFunc(next, func(name, value string) bool {
		if set[name] != nil {
			return false
		}
		setting := config.Lookup(scope, name)
		return setting == nil || setting.Check(value) != nil
	})
	return next
}

// checkKnown refuses to set an unknown name. As in Kafka, deleting one is not an error: MirrorMaker deletes every
// setting that has its default value on the source.
func checkKnown(scope config.Scope, set map[string]*string) error {
	for _, name := range slices.Sorted(maps.Keys(set)) {
		if set[name] == nil {
			continue
		}
		if err := config.Known(scope, name); err != nil {
			return err
		}
	}
	return nil
}

// checkBroker checks new broker settings one by one, and then against all other settings.
func (r SettingsRules) checkBroker(t settingsTarget, set map[string]*string, replaceAll bool) error {
	for _, name := range slices.Sorted(maps.Keys(set)) {
		value := set[name]
		if value == nil {
			continue
		}
		if err := config.ValidateBroker(name, *value); err != nil {
			return err
		}
		if stored, ok := t.current[name]; ok && stored == *value { // A replacement repeats the settings that stay.
			continue
		}
		if err := config.ValidateTLSChange(name, *value, t.allBrokers); err != nil {
			return err
		}
	}

	next := altered(config.ScopeBroker, t.current, set, replaceAll)
	changed := func(name string) bool { _, ok := set[name]; return ok || replaceAll }
	switch {
	case t.allBrokers:
		return r.Config.ValidateTogether(next, r.Image.BrokerConfig[r.Self], changed)
	case t.broker != r.Self: // The static settings of another broker are not known here.
		return config.Default().ValidateTogether(r.Image.ClusterConfig, next, changed)
	}
	return r.Config.ValidateTogether(r.Image.ClusterConfig, next, changed)
}

// settingsTarget is a resource whose settings a client changes.
type settingsTarget struct {
	scope     config.Scope
	current   map[string]string // the resource's own settings
	inherited func(name string) string

	// These fields apply to broker settings.
	allBrokers bool
	broker     int32
}

func (r SettingsRules) target(kind kmsg.ConfigResourceType, name string) (t settingsTarget, err error) {
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		if err := meta.ValidateStoredName(name); err != nil {
			return t, err
		}
		topic := r.Image.Topic(name)
		if topic == nil {
			return t, ErrNoSuchTopic
		}
		t = settingsTarget{scope: config.ScopeTopic, current: topic.Configs}
		t.inherited = func(name string) string { return config.InheritedByTopic(name, r.Config) }

	case kmsg.ConfigResourceTypeBroker:
		t = settingsTarget{scope: config.ScopeBroker, current: r.Image.ClusterConfig, allBrokers: name == ""}
		t.inherited = func(name string) string { value, _ := r.Config.Get(name); return value }
		if !t.allBrokers {
			id, err := strconv.ParseInt(name, 10, 32)
			if err != nil {
				return t, refuse(kerr.InvalidRequest, "Unable to parse broker name as integer: %.100s", name)
			}
			t.broker = int32(id)
			t.current = r.Image.BrokerConfig[t.broker]
		}

	case kmsg.ConfigResourceTypeGroupConfig:
		if name == "" {
			return t, refuse(kerr.InvalidRequest, "Default group resources are not allowed.")
		}
		if _, taken := meta.ClientMetricsName(name); taken {
			return t, refuse(kerr.InvalidGroupID, "This name is reserved.")
		}
		t = settingsTarget{scope: config.ScopeGroup, current: r.Image.GroupConfig(name)}
		t.inherited = func(name string) string { return config.InheritedByGroup(name, r.Config) }

	case kmsg.ConfigResourceTypeClientMetrics:
		if name == "" {
			return t, refuse(kerr.InvalidRequest, "Subscription name can't be empty")
		}
		t = settingsTarget{scope: config.ScopeClientMetrics, current: r.Image.GroupConfig(meta.ClientMetricsKey(name))}
		t.inherited = func(name string) string { return config.Lookup(config.ScopeClientMetrics, name).Default }

	default:
		return t, refuse(kerr.InvalidRequest, "Unsupported resource type: %d", kind)
	}
	return t, nil
}

// values turns edits into new values; nil deletes a setting.
func (t settingsTarget) values(edits []SettingEdit) (map[string]*string, error) {
	set := make(map[string]*string, len(edits))
	for _, e := range edits {
		_, twice := set[e.Name]
		switch {
		case twice:
			return nil, refuse(kerr.InvalidRequest, "Error due to duplicate config keys: %s", e.Name)
		case e.Op == kmsg.IncrementalAlterConfigOpDelete:
			set[e.Name] = nil
		case e.Value == nil:
			return nil, refuse(kerr.InvalidRequest, "Null value not supported for : %s", e.Name)
		case e.Op == kmsg.IncrementalAlterConfigOpSet:
			set[e.Name] = e.Value
		case e.EditsList():
			list, err := t.editedList(e)
			if err != nil {
				return nil, err
			}
			set[e.Name] = &list
		default:
			return nil, refuse(kerr.InvalidRequest, "Unknown operation type %d", e.Op)
		}
	}
	return set, nil
}

// editedList adds elements to a comma-separated list, or removes them from it.
func (t settingsTarget) editedList(e SettingEdit) (string, error) {
	setting := config.Lookup(t.scope, e.Name)
	if setting != nil && setting.Type != config.List {
		return "", refuse(kerr.InvalidConfig, "Can't %s to key %s because its type is not LIST.", e.Op, e.Name)
	}
	list, isSet := t.current[e.Name]
	if !isSet && setting != nil {
		list = t.inherited(e.Name)
	}

	if e.Op == kmsg.IncrementalAlterConfigOpSubtract {
		removed := config.SplitList(*e.Value)
		isRemoved := func(element string) bool { return slices.Contains(removed, element) }
		return strings.Join(slices.DeleteFunc(config.SplitList(list), isRemoved), ","), nil
	}
	if e.Name == config.ZeroMQEndpoints { // New options replace the old ones, so the port stays open.
		list = config.WithoutEndpoints(list, *e.Value)
	}
	return strings.Join(config.SplitList(list+","+*e.Value), ","), nil // SplitList drops duplicates
}
