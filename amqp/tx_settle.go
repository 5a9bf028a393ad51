package amqp

import "slices"

// storeOutcomes settles the deliveries of a transaction and waits until their queues have stored the outcomes. It fails if a queue
// had already reclaimed one of the messages, because that message is delivered again whatever the transaction says.
func (ch *channel) storeOutcomes(list []txOutcome) error {
	numbers := map[*consumer][]uint64{}
	for _, s := range list {
		for _, d := range s.deliveries {
			numbers[d.consumer] = append(numbers[d.consumer], d.number)
		}
		ch.settleWithQueues(s.deliveries, s.outcome, nil)
	}
	for k, settled := range numbers {
		if err := k.queue.Flush(ch.c.ctx); err != nil {
			return err
		}
		if slices.Contains(settled, requeued) || k.queue.Reclaimed(settled...) {
			return preconditionFailed("partial tx completion: a message was requeued before the transaction settled it")
		}
	}
	return nil
}
