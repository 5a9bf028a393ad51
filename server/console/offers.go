package console

// The brokers check every request of a visitor. This file only predicts their answer, so that a page offers nothing
// that is certain to be refused, and a preview does not pass for such an action.

import (
	"html"
	"maps"
	"net/url"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/schema/registry"
)

// neededFor returns a permission without which a view or an action, such as do/produce, is refused. It returns false if
// it knows of none.
func neededFor(page string, in url.Values) (auth.Right, bool) {
	named := func(op kmsg.ACLOperation, kind kmsg.ACLResourceType, field string) (auth.Right, bool) {
		return auth.Right{Operation: op, Type: kind, Name: in.Get(field)}, in.Get(field) != ""
	}
	const onTopic, onGroup = kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup
	topic, queue, exchange, vhost := in.Get("topic"), in.Get("queue"), in.Get("exchange"), vhostOf(in)
	switch page {
	case "overview", "operations", "plan", "broker", "backups", "mirrors", "connections", "users", "acls", "policies",
		"usage", "vhosts", "vhost", "links", "rabbitmq-mirror":
		return auth.OnCluster(kmsg.ACLOperationDescribe), true
	case "shares", "roles":
		return auth.OnVHost(kmsg.ACLOperationDescribe, vhost), true
	case "do/offer-share", "do/take-share", "do/end-share", "do/create-role", "do/delete-role", "do/add-role-member",
		"do/remove-role-member":
		return auth.OnVHost(kmsg.ACLOperationAlter, vhost), true
	case "quotas":
		return auth.OnCluster(kmsg.ACLOperationDescribeConfigs), true
	case "settings":
		if topic != "" {
			return named(kmsg.ACLOperationDescribeConfigs, onTopic, "topic")
		}
		return auth.OnCluster(kmsg.ACLOperationDescribeConfigs), true
	case "do/set-topic-setting", "do/unset-setting", "do/set-setting", "do/set-quota", "do/remove-quota",
		"do/remove-throttle":
		if topic != "" {
			return named(kmsg.ACLOperationAlterConfigs, onTopic, "topic")
		}
		return auth.OnCluster(kmsg.ACLOperationAlterConfigs), true
	case "do/produce":
		return auth.OnRecords(kmsg.ACLOperationWrite, topic), topic != ""
	case "do/empty-topic":
		return auth.OnRecords(kmsg.ACLOperationDelete, topic), topic != ""
	case "do/delete-topic":
		return named(kmsg.ACLOperationDelete, onTopic, "topic")
	case "do/add-partitions":
		return named(kmsg.ACLOperationAlter, onTopic, "topic")
	case "do/reset-offsets":
		return named(kmsg.ACLOperationRead, onGroup, "group")
	case "do/delete-group":
		return named(kmsg.ACLOperationDelete, onGroup, "group")
	case "do/grow-queue":
		return auth.OnQueue(kmsg.ACLOperationAlter, vhost, queue), queue != ""
	case "do/purge-queue", "do/redrive", "do/rewind-queue":
		return auth.OnQueue(kmsg.ACLOperationRead, vhost, queue), queue != ""
	case "do/pause-queue", "do/resume-queue":
		return auth.OnQueue(kmsg.ACLOperationAlterConfigs, vhost, queue), queue != ""
	case "do/declare-queue":
		return auth.OnQueue(kmsg.ACLOperationCreate, vhost, queue), queue != ""
	case "do/delete-queue":
		return auth.OnQueue(kmsg.ACLOperationDelete, vhost, queue), queue != ""
	case "do/declare-exchange":
		return auth.OnExchange(kmsg.ACLOperationCreate, vhost, exchange), exchange != ""
	case "do/delete-exchange":
		return auth.OnExchange(kmsg.ACLOperationDelete, vhost, exchange), exchange != ""
	case "do/publish":
		isNamed := exchange != "" && exchange != auth.DefaultExchange
		return auth.OnExchange(kmsg.ACLOperationWrite, vhost, exchange), isNamed
	case "do/register-schema":
		return registry.RightToRegister(in.Get("subject")), in.Get("subject") != ""
	case "do/create-topic", "do/copy-message", "do/bind", "do/unbind":
		return auth.Right{}, false
	}
	return auth.OnCluster(kmsg.ACLOperationAlter), strings.HasPrefix(page, "do/")
}

// offers reports whether a page shows a link to a view or an action.
func (v *visit) offers(page string, in url.Values) bool {
	if v.id.IsMember() && vhostOf(in) == meta.DefaultVHost {
		in = maps.Collect(maps.All(in)) // a copy that is never nil
		in.Set("vhost", v.id.Home())
	}
	if right, known := v.needs(page, in); known {
		return v.permits(right)
	}

	// The user has yet to enter the name, so a permission on any topic or queue is enough. No such test exists for
	// exchanges, so their forms are offered to all who have access to one.
	guard := v.c.o.Security.Guard
	some := func(op kmsg.ACLOperation) bool { return guard.AllowsSome(v.id, op, kmsg.ACLResourceTypeTopic) }
	switch page {
	case "do/create-topic", "do/declare-queue":
		return some(kmsg.ACLOperationCreate) || v.permits(v.onHome(kmsg.ACLOperationCreate))
	case "do/copy-message", "do/register-schema":
		return some(kmsg.ACLOperationWrite)
	case "do/publish":
		return some(kmsg.ACLOperationWrite) || v.seesAnExchange(vhostOf(in))
	case "do/declare-exchange":
		return some(kmsg.ACLOperationCreate) || v.permits(v.onHome(kmsg.ACLOperationCreate)) ||
			v.seesAnExchange(vhostOf(in))
	case "do/bind", "do/unbind":
		return v.seesAnExchange(vhostOf(in))
	}
	return true
}

func (v *visit) seesAnExchange(vhost string) bool {
	node := v.c.o.Node()
	if node == nil {
		return false
	}
	for _, name := range node.Image().ExchangeNames(vhost) {
		if name != "" && v.permits(auth.OnExchange(kmsg.ACLOperationDescribe, vhost, name)) {
			return true
		}
	}
	return false
}

// pageLink matches a link to a page of the console. Templates escape all data, so no name or record can match it.
var pageLink = regexp.MustCompile(`<a ([^>]*)href="` + pageRoot + `([a-z/-]+)\??([^"]*)"[^>]*>(.*?)</a>`)

// withoutForbidden removes the tabs and actions that the visitor may not use from a rendered page. Other links to
// forbidden pages become text, because they are part of a sentence or a table.
func (v *visit) withoutForbidden(page string) string {
	if !v.c.o.Security.Guard.Checks(v.id) || v.id.Principal == "" {
		return page
	}
	var out strings.Builder
	offered, end := map[string]bool{}, 0 // by the link's target
	for _, at := range pageLink.FindAllStringSubmatchIndex(page, -1) {
		attributes, name, query, text := page[at[2]:at[3]], page[at[4]:at[5]], page[at[6]:at[7]], page[at[8]:at[9]]
		target := name + "?" + query
		if _, known := offered[target]; !known {
			in, _ := url.ParseQuery(html.UnescapeString(query)) // link has encoded it
			offered[target] = v.offers(name, in)
		}
		if offered[target] {
			continue
		}

		out.WriteString(page[end:at[0]])
		end = at[1]
		isControl := strings.Contains(attributes, `class="tab"`) || strings.Contains(attributes, `class="button`)
		if !isControl && !strings.HasPrefix(name, "do/") {
			out.WriteString(text)
		}
	}
	return out.String() + page[end:]
}

// home returns the URL of the first page. A visitor who may not see the cluster gets the list of what that visitor may
// see, or the topic itself if there is only one.
func (v *visit) home() string {
	node := v.c.o.Node()
	if node == nil || v.offers("overview", nil) {
		return link("overview")
	}
	var topics []string
	for t := range node.Image().Topics() {
		name, isOwn := v.space().LocalTopic(t.Name)
		if t.Queue != nil || t.Internal || !isOwn || !v.describes(name) {
			continue
		}
		topics = append(topics, name)
		if len(topics) > 1 {
			return link("topics")
		}
	}
	switch {
	case len(topics) == 0:
		return link("queues")
	case v.permits(auth.OnRecords(kmsg.ACLOperationRead, topics[0])):
		return link("messages", "topic", topics[0])
	}
	return link("topic", "topic", topics[0])
}

func (v *visit) describes(topic string) bool {
	return v.permits(auth.Right{Operation: kmsg.ACLOperationDescribe, Type: kmsg.ACLResourceTypeTopic, Name: topic})
}

// hidesTopics reports whether the cluster has a topic that the visitor may not see.
func (v *visit) hidesTopics() bool {
	if !v.c.o.Security.Guard.Checks(v.id) {
		return false
	}
	for t := range v.c.o.Node().Image().Topics() {
		if name, isOwn := v.space().LocalTopic(t.Name); isOwn && !v.describes(name) {
			return true
		}
	}
	return false
}
