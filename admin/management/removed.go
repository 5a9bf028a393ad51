package management

import "net/http"

// removed answers a request that has purged or deleted a queue. RabbitMQ's answer has no body. With count=true, which is Balsa's own parameter, the
// answer says how many messages were removed.
func removed(r *http.Request, messages int64) any {
	if r.URL.Query().Get("count") == "true" {
		return object{"messages": messages}
	}
	return noBody
}
