package management

import (
	"net/http"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/gateway"
)

// checkDeletion makes the dry run of a deletion, which neither Kafka's nor RabbitMQ's API has. It is a GET of its own,
// because a broker that does not know a parameter would ignore it, and delete the object.
func (a *handlers) checkDeletion(r *http.Request) (any, error) {
	ctx, query := r.Context(), r.URL.Query()
	name := query.Get("name")
	vhost, err := ownVHost(ctx, query.Get("vhost"))
	if err != nil {
		return nil, err
	}
	session := sessionOf(ctx)
	session.DryRun()

	switch api.Deletable(query.Get("kind")) {
	case api.DeletableTopic:
		name = topicsOf(r).Topic(name)
		deletion := gateway.TopicDeletion{Name: &name, Topic: a.Node.Image().Topic(name)}
		admin := session.Admin(gateway.Request{Name: requestName(r), VHost: topicsOf(r).VHost()})
		err = admin.DeleteTopics(ctx, []gateway.TopicDeletion{deletion})[0]
	case api.DeletableQueue:
		_, err = session.DeleteQueue(ctx, vhost, name, false, false)
	case api.DeletableContents:
		_, err = session.PurgeQueue(ctx, vhost, name)
	case api.DeletableExchange:
		err = session.DeleteExchange(ctx, vhost, name, false)
	case api.DeletableVHost:
		_, err = a.checkVHostDeletion(r, name)
	default:
		err = badRequest("the kind must be topic, queue, contents, exchange or vhost")
	}
	return noBody, err
}
