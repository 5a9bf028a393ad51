package registry

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/schema/store"
)

const (
	opRead      = kmsg.ACLOperationDescribe
	opRegister  = kmsg.ACLOperationWrite
	opDelete    = kmsg.ACLOperationDelete
	opConfigure = kmsg.ACLOperationAlterConfigs
)

var administer = auth.OnCluster(kmsg.ACLOperationAlter)

// on returns the permission for an operation on a subject, which is that on its topic.
func on(op kmsg.ACLOperation, subject store.Subject) auth.Right {
	right := auth.Right{Operation: op, Type: kmsg.ACLResourceTypeTopic, Name: subject.Name}
	for _, suffix := range []string{"-value", "-key"} {
		if topic, ok := strings.CutSuffix(subject.Name, suffix); ok && topic != "" {
			right.Name = topic
		}
	}
	return right
}

// RightToRegister returns the permission that adding a version to a subject needs.
func RightToRegister(subject string) auth.Right {
	return on(opRegister, store.ParseSubject(subject, ""))
}

// Require returns an error, and logs the denial, unless the client has all the permissions.
func (s *Session) Require(rights ...auth.Right) error {
	if s.Guard == nil {
		return nil
	}
	missing, ok := s.Guard.Authorize(s.Client, s.Route, rights...)
	if ok {
		return nil
	}
	resource := "the topic " + missing.Name
	if missing.Type == kmsg.ACLResourceTypeCluster {
		resource = "the cluster"
	}
	return Forbidden.Errorf("%s may not do this; it needs %s on %s",
		strings.TrimPrefix(s.Client.Principal, "User:"), api.EnumName(missing.Operation), resource)
}

// RequireUser admits a client that may describe the cluster or any topic. It protects what belongs to no subject.
func (s *Session) RequireUser() error {
	if s.Guard == nil || s.Guard.AllowsSome(s.Client, opRead, kmsg.ACLResourceTypeTopic) {
		return nil
	}
	return s.Require(auth.OnCluster(opRead))
}

// requireReader checks the permission to read the settings of a subject or a context.
func (s *Session) requireReader(scope store.Subject) error {
	if scope.Name == "" {
		return s.RequireUser()
	}
	return s.Require(on(opRead, scope))
}

// requireOwner checks the permission to change the settings of a subject or a context.
func (s *Session) requireOwner(scope store.Subject) error {
	if scope.Name == "" {
		return s.Require(administer)
	}
	return s.Require(on(opConfigure, scope))
}

func (s *Session) permits(r auth.Right) bool { return s.Guard == nil || s.Guard.Permits(s.Client, r) }

// sees reports whether listings show a subject to the client.
func (s *Session) sees(subject store.Subject) bool { return s.permits(on(opRead, subject)) }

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
