package kafka

// Authorization of Kafka requests
//
// Every API has a row in accessOf (access_table.go) with the rules that a request must pass before its handler runs. A
// rule either rejects the whole request, or removes the unauthorized entries and adds their errors to the response
// afterwards. Most handlers therefore contain no authorization code. The exceptions are paginated topic listings. The
// gateway authorizes Produce, Fetch, ShareFetch and ShareAcknowledge, and all administrative changes.
//
// Nothing is checked for other brokers, for super users, or if no authorizer is configured.

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/auth"
)

// accessRule is one authorization check of an API.
type accessRule struct {
	needs string // the required permission, as the manual states it
	check func(q *accessCheck)
}

// accessCheck holds the state of a request during authorization.
type accessCheck struct {
	s   *Server
	r   *requestContext
	req kmsg.Request
	// done means that the handler is skipped. The client then gets q.refusal, or an empty response if that is nil. In
	// either case, the functions in q.after edit the response.
	done    bool
	refusal kmsg.Response
	after   []func(kmsg.Response)
}

// dispatch authorizes and handles a request.
func (s *Server) dispatch(h *apiHandler, r *requestContext, req kmsg.Request) (kmsg.Response, error) {
	if !s.guard.Checks(r.identity) {
		return h.handle(s, r, req)
	}
	q := &accessCheck{s: s, r: r, req: req}
	for _, rule := range accessOf[h.key] {
		if rule.check(q); q.done {
			break
		}
	}
	resp := q.refusal
	if resp == nil && q.done {
		resp = req.ResponseKind()
	}
	if resp == nil {
		var err error
		if resp, err = h.handle(s, r, req); err != nil || resp == nil {
			return resp, err
		}
	}
	for _, f := range q.after {
		f(resp)
	}
	return resp, nil
}

// may reports whether the client has a permission, and logs a denial.
func (q *accessCheck) may(op kmsg.ACLOperation, t kmsg.ACLResourceType, name string) bool {
	return q.s.guard.Check(q.r.identity, kmsg.NameForKey(q.req.Key()), op, t, name)
}

// codeFor is like q.may, but returns 0 or the authorization error code.
func (q *accessCheck) codeFor(op kmsg.ACLOperation, t kmsg.ACLResourceType, name string) int16 {
	if q.may(op, t, name) {
		return 0
	}
	return authorizationFailed(t)
}

// mayAny is like q.may, but any one of the permissions is enough.
func (q *accessCheck) mayAny(rights ...auth.Right) bool {
	return q.s.guard.CheckAny(q.r.identity, kmsg.NameForKey(q.req.Key()), rights...)
}

// canDescribe reports whether a listing may include a resource. It logs nothing.
func (q *accessCheck) canDescribe(t kmsg.ACLResourceType, name string) bool {
	return q.s.guard.Allows(q.r.identity, kmsg.ACLOperationDescribe, t, name)
}

// refuse rejects the whole request with an error code.
func (q *accessCheck) refuse(code int16) {
	q.s.m.failed(code)
	q.done, q.after, q.refusal = true, nil, errorResponse(q.req, code)
}

// filterList removes unauthorized entries from a list in the request, and later adds their errors to a list in the
// response. The arguments `list` and `into` are the names of these two fields. The function code returns an entry's
// error code, or 0 to keep the entry. If no entry remains, the handler is skipped, because an empty list may mean
// "all".
func (q *accessCheck) filterList(list, into string, code func(entry reflect.Value) int16) {
	all := reflect.ValueOf(q.req).Elem().FieldByName(list)
	kept, refused := q.split(all, code)
	if len(refused) == 0 {
		return
	}
	all.Set(kept)
	q.done = kept.Len() == 0
	q.after = append(q.after, func(resp kmsg.Response) {
		echoEntries(refused, reflect.ValueOf(resp).Elem().FieldByName(into))
	})
}

type refusedEntry struct {
	entry reflect.Value
	code  int16
}

func (q *accessCheck) split(all reflect.Value, code func(reflect.Value) int16) (kept reflect.Value, refused []refusedEntry) {
	kept = reflect.MakeSlice(all.Type(), 0, all.Len())
	for i := range all.Len() {
		if c := code(all.Index(i)); c == 0 {
			kept = reflect.Append(kept, all.Index(i))
		} else {
			q.s.m.failed(c)
			refused = append(refused, refusedEntry{all.Index(i), c})
		}
	}
	return kept, refused
}

// topicName returns the name of the topic that a request entry identifies by name or, in newer versions, by ID. It
// returns false if no topic has the ID.
func (q *accessCheck) topicName(entry reflect.Value) (name string, known bool) {
	if id := entry.FieldByName("TopicID"); id.IsValid() {
		if id := meta.TopicID(id.Interface().([16]byte)); id != (meta.TopicID{}) {
			if t := q.s.image().TopicByID(id); t != nil {
				return t.Name, true
			}
			return "", false
		}
	}
	return entry.FieldByName("Topic").String(), true
}

// errorResponse builds the response to a rejected request. It echoes the resources that the request names, and sets
// code in every error field.
func errorResponse(req kmsg.Request, code int16) kmsg.Response {
	resp := req.ResponseKind()
	from, to := reflect.ValueOf(req).Elem(), reflect.ValueOf(resp).Elem()
	setCode(to, code)
	for list, sources := range echoedLists {
		if target := to.FieldByName(list); target.IsValid() && target.Kind() == reflect.Slice {
			for _, name := range sources {
				echoAll(from.FieldByName(name), target, code)
			}
		}
	}
	return resp
}

// echoedLists maps a list field of a kmsg response to the request fields whose entries it echoes.
var echoedLists = map[string][]string{
	"Topics": {"Topics"}, "Partitions": {"Partitions"}, "Members": {"Members"}, "Groups": {"Groups"}, "Resources": {"Resources"}, "Markers": {"Markers"},
	"Transactions": {"Transactions"}, "Entries": {"Entries"}, "Entity": {"Entity"}, "Coordinators": {"CoordinatorKeys"},
	"Results": {"Creations", "Filters", "Users", "Deletions", "Upsertions"},
}

// identifying lists the fields that identify a response entry to the client. Other fields are not echoed, because the
// same name can mean something else in a response.
var identifying = []string{"Topic", "TopicID", "Partition", "Group", "GroupID", "MemberID", "InstanceID", "ProducerID", "ResourceType", "ResourceName", "TransactionalID", "Type", "Name"}

func echoAll(from, to reflect.Value, code int16) {
	if !from.IsValid() || from.Kind() != reflect.Slice {
		return
	}
	entries := make([]refusedEntry, from.Len())
	for i := range entries {
		entries[i] = refusedEntry{from.Index(i), code}
	}
	echoEntries(entries, to)
}

// echoEntries appends rejected request entries to a list in the response.
func echoEntries(refused []refusedEntry, to reflect.Value) {
	for _, r := range refused {
		entry := reflect.New(to.Type().Elem())
		if d, ok := reflect.TypeAssert[interface{ Default() }](entry); ok {
			d.Default()
		}
		if entry := entry.Elem(); entry.Kind() == reflect.Struct {
			setCode(entry, r.code)
			if r.entry.Kind() == reflect.Struct {
				echoFields(r, entry)
			} else {
				echoScalar(r.entry, entry)
			}
		}
		to.Set(reflect.Append(to, entry.Elem()))
	}
}

func echoFields(r refusedEntry, to reflect.Value) {
	for _, name := range identifying {
		from, field := r.entry.FieldByName(name), to.FieldByName(name)
		if name == "Name" && !field.IsValid() {
			field = to.FieldByName("User") // responses about SCRAM credentials call this field User
		}
		switch {
		case !from.IsValid() || !field.IsValid():
		case from.Type() == field.Type():
			field.Set(from)
		case from.Kind() == reflect.String && field.Type() == reflect.TypeFor[*string](): // nullable only in the response
			field.Set(reflect.ValueOf(new(from.String())))
		case from.Type() == reflect.TypeFor[*string]() && field.Kind() == reflect.String && !from.IsNil():
			field.SetString(from.Elem().String())
		}
	}
	for list, sources := range echoedLists {
		if target := to.FieldByName(list); target.IsValid() && target.Kind() == reflect.Slice {
			echoAll(r.entry.FieldByName(sources[0]), target, r.code)
		}
	}
}

// echoScalar copies a name or number from the request into the first field of that type in the response entry.
func echoScalar(from, to reflect.Value) {
	for i := range to.NumField() {
		if f := to.Type().Field(i); f.Type == from.Type() && f.Name != "ErrorCode" {
			to.Field(i).Set(from)
			return
		}
	}
}

// setCode sets the error code and message, and sets fields that are valid only on success to -1.
func setCode(to reflect.Value, code int16) {
	if f := to.FieldByName("ErrorCode"); f.IsValid() {
		f.SetInt(int64(code))
	}
	if f := to.FieldByName("ErrorMessage"); f.IsValid() && f.Type() == reflect.TypeFor[*string]() {
		f.Set(reflect.ValueOf(new(kerr.TypedErrorForCode(code).Description)))
	}
	for _, name := range []string{"Offset", "LowWatermark", "NodeID", "Port"} {
		if f := to.FieldByName(name); f.IsValid() && f.CanInt() {
			f.SetInt(-1)
		}
	}
}

// authorizationFailed returns the authorization error code for a resource type.
func authorizationFailed(t kmsg.ACLResourceType) int16 {
	switch t {
	case kmsg.ACLResourceTypeTopic:
		return protocol.TopicAuthorizationFailed
	case kmsg.ACLResourceTypeGroup:
		return protocol.GroupAuthorizationFailed
	case kmsg.ACLResourceTypeTransactionalId:
		return protocol.TransactionalIDAuthorizationFailed
	}
	return protocol.ClusterAuthorizationFailed
}
