package management

import (
	"bufio"
	"net/http"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// exportDefinitions returns a RabbitMQ definitions file for all virtual hosts or for one. It omits exclusive queues,
// which belong to a connection, and the passwords of users and links.
func (a *handlers) exportDefinitions(r *http.Request, only string) (any, error) {
	img := a.Node.Image()
	vhosts, parameters, queues, exchanges := []object{}, []object{}, []object{}, []object{}
	for _, vhost := range img.VHostNames() {
		if only != "" && vhost != only {
			continue
		}
		vhosts = append(vhosts, vhostDefinition(img, vhost))
		if values := vhostLimits.values(img, vhost); len(values) > 0 {
			parameters = append(parameters, object{"component": meta.VHostLimit, "vhost": vhost, "name": "limits", "value": values})
		}
		for _, name := range img.ExchangeNames(vhost) {
			if name != "" && !strings.HasPrefix(name, "amq.") {
				exchanges = append(exchanges, describeExchange(vhost, name, img.Exchange(vhost, name)))
			}
		}
	}
	for t := range img.Queues() {
		// Brokers declare their own queues when they need them. An import could only declare ordinary queues.
		if q := t.Queue; !q.Exclusive && !q.BrokerOnly && (only == "" || q.VHost == only) {
			queues = append(queues, object{
				"name": q.Name, "vhost": q.VHost, "type": q.Type(), "durable": q.Durable, "auto_delete": q.AutoDelete, "arguments": arguments(q.Arguments),
			})
		}
	}
	sortBy(queues, "vhost", "name")
	list := a.filterBindings(r, only, func(b bindingRow) bool { return b.source.Name != "" })
	list.columns = slices.DeleteFunc(list.columns, func(c column[bindingRow]) bool {
		return c.name == "properties_key" || (c.name == "vhost" && only != "")
	})
	bindings := piecewise(func(w *bufio.Writer) error { return list.write(w, "") })
	policies := a.policies(only, false)
	for _, p := range a.policies(only, true) {
		value := object{"pattern": p["pattern"], "apply-to": p["apply-to"], "priority": p["priority"], "definition": p["definition"]}
		parameters = append(parameters, object{"component": operatorPolicyComponent, "vhost": p["vhost"], "name": p["name"], "value": value})
	}
	parameters = append(parameters, linkParameters(img, "", only)...)
	all := object{
		"rabbit_version": wire.RabbitMQVersion, "rabbitmq_version": wire.RabbitMQVersion, "product_name": "Balsa", "product_version": a.Version,
		"queues": queues, "exchanges": exchanges, "bindings": bindings, "policies": policies,
		"parameters": parameters,
	}
	if only == "" {
		users := a.users()
		for _, u := range users {
			delete(u, "password_hash")
		}
		all["rabbitmq_definition_format"], all["vhosts"], all["global_parameters"] = "cluster", vhosts, globalParameters(img)
		all["users"] = users
		all["permissions"] = permissions(img, "", "")
		all["topic_permissions"] = topicPermissions(img, "", "")
		return all, nil
	}
	for _, o := range slices.Concat(queues, exchanges, policies, parameters) {
		delete(o, "vhost")
	}
	all["rabbitmq_definition_format"], all["original_vhost_name"] = "single_virtual_host", only
	all["metadata"] = vhostDefinition(img, only)["metadata"]
	return all, nil
}
