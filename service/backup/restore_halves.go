package backup

import "github.com/balsa-broker/balsa/cluster/meta"

// noteHalfMessages warns that RocketMQ's half messages name their topic by its ID, which this restore changes.
func (p *restorePlan) noteHalfMessages(img *meta.Image) {
	for t := range img.Topics() {
		if t.Queue.RefusesClients() {
			p.note("RocketMQ transactions that are still open for the deleted topic do not reach the restored one. " +
				"Their messages move to the dead-letter queue of their half queue. " +
				"Deliver the committed ones with `balsa queue redrive --to TOPIC`.")
			return
		}
	}
}
