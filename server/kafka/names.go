package kafka

// The names in the requests of teams
//
// A team's request gets stored names before it is authorized, and its response gets the team's names back. This file
// says which fields are names, and gateway.Space translates them. Produce, Fetch and ShareFetch ask the space
// themselves. So do the APIs for ACLs and quotas, whose names are patterns.
//
// The subscriptions and assignments of the classic group protocol are opaque bytes, and keep the team's names.

import (
	"reflect"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/gateway"
)

// nameKind is what a field of strings holds.
type nameKind uint8

const (
	noName      nameKind = iota
	nameOfTopic          // of a topic
	nameOfOther          // of a transactional ID or a user, or of a group in its settings
	nameOfGroup          // like nameOfOther, but the empty name is valid
	freeText             // a message that can mention names
)

// nameFields classifies fields of strings, by their name or as TYPE.NAME. A test fails for a field of a served API that
// is neither here nor known to hold no name.
var nameFields = map[string]nameKind{
	"Topic": nameOfTopic, "TopicNames": nameOfTopic, "SubscribedTopicNames": nameOfTopic,
	"SubscribedTopics": nameOfTopic, "SourceTopics": nameOfTopic, "RepartitionSinkTopics": nameOfTopic,
	"SinkTopic": nameOfTopic,

	"Group": nameOfGroup, "Groups": nameOfGroup, "GroupID": nameOfGroup, "GroupIDs": nameOfGroup,
	"CoordinatorKey": nameOfGroup, "CoordinatorKeys": nameOfGroup,
	"TransactionalID": nameOfOther, "TransactionalIDs": nameOfOther, "User": nameOfOther,

	"FindCoordinatorResponseCoordinator.Key":         nameOfOther,
	"DescribeUserSCRAMCredentialsRequestUser.Name":   nameOfOther,
	"AlterUserSCRAMCredentialsRequestDeletion.Name":  nameOfOther,
	"AlterUserSCRAMCredentialsRequestUpsertion.Name": nameOfOther,

	"ErrorMessage": freeText, "StatusDetail": freeText,
}

// renaming is one direction of the translation.
type renaming struct {
	space    gateway.Space
	toClient bool
	// before is the space when the request arrived. Only it has a name for a queue that the request has deleted.
	before gateway.Space
}

// storeNames gives a team's request the stored names.
func storeNames(space gateway.Space, req kmsg.Request) {
	if space.IsTeam() {
		renaming{space: space}.value(reflect.ValueOf(req).Elem(), noName)
	}
}

// showNames gives a response the names of a team, and removes the entries for which it has none. resp may be nil.
func showNames(space, before gateway.Space, resp kmsg.Response) {
	if space.IsTeam() && resp != nil {
		renaming{space: space, before: before, toClient: true}.value(reflect.ValueOf(resp).Elem(), noName)
	}
}

// name translates one string. It returns false if the client must not see it.
func (n renaming) name(kind nameKind, name string) (string, bool) {
	switch {
	case kind == nameOfTopic && n.toClient:
		if local, ok := n.space.LocalTopic(name); ok {
			return local, true
		}
		return n.before.LocalTopic(name)
	case kind == nameOfTopic:
		return n.space.Topic(name), true
	case (kind == nameOfOther || kind == nameOfGroup) && n.toClient:
		return n.space.LocalName(name)
	case kind == nameOfGroup:
		return meta.Qualify(n.space.VHost(), name), true
	case kind == nameOfOther:
		return n.space.Name(name), true
	case kind == freeText:
		return n.space.Text(name), true
	}
	return name, true
}

// value translates the names in v, whose strings are of one kind. It returns false if v must be removed from the
// nearest list. Responses share memory with the broker's state, so lists and pointers are replaced by copies.
func (n renaming) value(v reflect.Value, kind nameKind) (keep bool) {
	switch v.Kind() {
	case reflect.String:
		name, keep := n.name(kind, v.String())
		if !keep {
			name = ""
		}
		v.SetString(name)
		return keep

	case reflect.Pointer:
		if v.IsNil() {
			return true
		}
		copied := reflect.New(v.Type().Elem())
		copied.Elem().Set(v.Elem())
		v.Set(copied)
		return n.value(copied.Elem(), kind)

	case reflect.Slice:
		if v.Len() > 0 { // nil and empty lists have different meanings
			n.list(v, kind)
		}
		return true
	}

	keep = n.resource(v.Addr().Interface())
	for _, f := range fieldsWithNames(v.Type()) {
		keep = n.value(v.Field(f.index), f.kind) && keep
	}
	return keep
}

func (n renaming) list(v reflect.Value, kind nameKind) {
	copied := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
	kept := 0
	for i := range v.Len() {
		entry := copied.Index(kept)
		entry.Set(v.Index(i))
		if n.value(entry, kind) {
			kept++
		}
	}
	v.Set(copied.Slice(0, kept))
}

// resource translates the entries about settings, whose names have a kind that another field selects.
func (n renaming) resource(entry any) (keep bool) {
	switch r := entry.(type) {
	case *kmsg.DescribeConfigsRequestResource:
		return n.resourceName(r.ResourceType, &r.ResourceName)
	case *kmsg.DescribeConfigsResponseResource:
		return n.resourceName(r.ResourceType, &r.ResourceName)
	case *kmsg.AlterConfigsRequestResource:
		return n.resourceName(r.ResourceType, &r.ResourceName)
	case *kmsg.AlterConfigsResponseResource:
		return n.resourceName(r.ResourceType, &r.ResourceName)
	case *kmsg.IncrementalAlterConfigsRequestResource:
		return n.resourceName(r.ResourceType, &r.ResourceName)
	case *kmsg.IncrementalAlterConfigsResponseResource:
		return n.resourceName(r.ResourceType, &r.ResourceName)
	case *kmsg.ListConfigResourcesResponseConfigResource:
		kind := kmsg.ConfigResourceType(r.Type)
		return kindOfResource(kind) != noName && n.resourceName(kind, &r.Name)
	}
	return true
}

func kindOfResource(t kmsg.ConfigResourceType) nameKind {
	switch t {
	case kmsg.ConfigResourceTypeTopic:
		return nameOfTopic
	case kmsg.ConfigResourceTypeGroupConfig:
		return nameOfOther
	}
	return noName
}

func (n renaming) resourceName(t kmsg.ConfigResourceType, name *string) (keep bool) {
	*name, keep = n.name(kindOfResource(t), *name)
	return keep
}

// setting translates the value of a group's setting that names topics. The value may be nil.
func (n renaming) setting(t kmsg.ConfigResourceType, name string, value *string) *string {
	namesTopics := name == config.DeadLetterTopic || name == config.GroupQueues
	if !n.space.IsTeam() || t != kmsg.ConfigResourceTypeGroupConfig || !namesTopics || value == nil {
		return value
	}

	var topics []string
	for _, topic := range config.SplitList(*value) {
		if renamed, keep := n.name(nameOfTopic, topic); keep {
			topics = append(topics, renamed)
		}
	}
	return new(strings.Join(topics, ","))
}

// showTopicsInSetting applies renaming.setting to a description that was built for this response.
func showTopicsInSetting(
	space gateway.Space, t kmsg.ConfigResourceType, c *kmsg.DescribeConfigsResponseResourceConfig,
) {
	n := renaming{space: space, before: space, toClient: true}
	c.Value = n.setting(t, c.Name, c.Value)
	for i := range c.ConfigSynonyms {
		synonym := &c.ConfigSynonyms[i]
		synonym.Value = n.setting(t, synonym.Name, synonym.Value)
	}
}

// nameField is a field that has names, directly or in nested values.
type nameField struct {
	index int
	kind  nameKind
}

// fieldsByType caches fieldsWithNames.
var fieldsByType sync.Map

// fieldsWithNames returns the fields of a kmsg struct that the translation must visit.
func fieldsWithNames(t reflect.Type) []nameField {
	if known, ok := fieldsByType.Load(t); ok {
		return known.([]nameField)
	}

	var fields []nameField
	for i := range t.NumField() {
		f := t.Field(i)
		inner := innermost(f.Type)
		kind := max(nameFields[f.Name], nameFields[t.Name()+"."+f.Name])
		switch {
		case !f.IsExported():
		case inner.Kind() == reflect.String && kind != noName:
			fields = append(fields, nameField{i, kind})
		case inner.Kind() != reflect.Struct:
		case strings.HasSuffix(f.Name, "Resources") || fieldsWithNames(inner) != nil:
			fields = append(fields, nameField{i, noName})
		}
	}
	fieldsByType.Store(t, fields)
	return fields
}

// innermost returns the type of the elements behind lists and pointers.
func innermost(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Slice || t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}
