package registry

import (
	"cmp"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/schema/store"
)

const (
	opRead       = kmsg.ACLOperationDescribe
	opRegister   = kmsg.ACLOperationWrite
	opDelete     = kmsg.ACLOperationDelete
	opConfigure  = kmsg.ACLOperationAlterConfigs
	opAdminister = kmsg.ACLOperationAlter
)

// TopicOf returns the name of the topic whose permissions apply to a subject.
func TopicOf(subject store.Subject) string {
	for _, suffix := range []string{"-value", "-key"} {
		if topic, ok := strings.CutSuffix(subject.Name, suffix); ok && topic != "" {
			return topic
		}
	}
	return subject.Name
}

func (s *Session) vhost() string { return cmp.Or(s.VHost, meta.DefaultVHost) }

// onHome returns the permission for an operation on the cluster as the registry's virtual host sees it.
func (s *Session) onHome(op kmsg.ACLOperation) auth.Right { return auth.OnVHost(op, s.vhost()) }

// on returns the permission for an operation on a subject, which is that on its topic.
func (s *Session) on(op kmsg.ACLOperation, subject store.Subject) auth.Right {
	return s.onTopic(op, TopicOf(subject))
}

func (s *Session) onTopic(op kmsg.ACLOperation, name string) auth.Right {
	if s.Guard != nil && s.vhost() != meta.DefaultVHost {
		name = s.Guard.Metadata().StoredTopicName(s.VHost, name)
	}
	return auth.Right{Operation: op, Type: kmsg.ACLResourceTypeTopic, Name: name}
}

// RightToRegister returns the permission that adding a version to a subject of the cluster's registry needs.
func RightToRegister(subject string) auth.Right {
	return new(Session).on(opRegister, store.ParseSubject(subject, ""))
}

// RequireTopic checks the permission to read the subjects of a topic.
func (s *Session) RequireTopic(name string) error { return s.Require(s.onTopic(opRead, name)) }

// Require returns an error, and logs the denial, unless the client has all the permissions.
func (s *Session) Require(rights ...auth.Right) error {
	if s.Guard == nil {
		return nil
	}
	missing, ok := s.Guard.Authorize(s.Client, s.Route, rights...)
	if ok {
		return nil
	}
	name, _ := s.Guard.Metadata().LocalTopicName(s.Client.Home(), missing.Name)
	resource := "the topic " + name
	if missing.Type == kmsg.ACLResourceTypeCluster {
		resource = "the cluster"
		if s.vhost() != s.Client.Home() {
			resource = "vhost " + s.VHost
		}
	}
	return Forbidden.Errorf("%s may not do this; it needs %s on %s",
		s.Client.LocalName(), api.EnumName(missing.Operation), resource)
}

// RequireUser admits a client that may describe the cluster or any topic. It protects what belongs to no subject.
func (s *Session) RequireUser() error {
	if s.Guard == nil || s.Guard.AllowsSome(s.Client, opRead, kmsg.ACLResourceTypeTopic) {
		return nil
	}
	return s.Require(s.onHome(opRead))
}

// requireReader checks the permission to read the settings of a subject or a context.
func (s *Session) requireReader(scope store.Subject) error {
	if scope.Name == "" {
		return s.RequireUser()
	}
	return s.Require(s.on(opRead, scope))
}

// requireOwner checks the permission to change the settings of a subject or a context.
func (s *Session) requireOwner(scope store.Subject) error {
	if scope.Name == "" {
		return s.Require(s.onHome(opAdminister))
	}
	return s.Require(s.on(opConfigure, scope))
}

func (s *Session) permits(r auth.Right) bool { return s.Guard == nil || s.Guard.Permits(s.Client, r) }

// sees reports whether listings show a subject to the client.
func (s *Session) sees(subject store.Subject) bool { return s.permits(s.on(opRead, subject)) }

// needs reports whether a version is a direct or indirect reference of a schema that the client may read. It skips
// the versions in visited, and adds those that it examines.
func (s *Session) needs(v *store.Version, visited map[*store.Version]bool) bool {
	for queue := []*store.Version{v}; len(queue) > 0; queue = queue[1:] {
		for referrer := range s.State.Referrers(queue[0]) {
			if visited[referrer] {
				continue
			}
			if s.sees(referrer.Subject) {
				return true
			}
			visited[referrer] = true
			queue = append(queue, referrer)
		}
	}
	return false
}
