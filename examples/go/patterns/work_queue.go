package main

// workQueue gives each job to one worker. If a worker dies, its job is redelivered to another worker.
func workQueue(d *demo) {
	d.queue("chores", nil)
	boss := d.channel()
	for _, job := range []string{"sweep", "cook", "shop"} {
		d.publish(boss, "", "chores", text(job))
	}

	first, second := d.channel(), d.channel()
	held := d.next(d.consume(first, "chores", 1, nil)) // with a prefetch of 1 a busy worker gets nothing more
	jobs := d.consume(second, "chores", 1, nil)
	expect("the first worker holds", string(held.Body), "sweep")
	expect("the second one does", d.take(jobs, 2), "[cook shop]")

	check(first.Close()) // the worker dies without acknowledging its job
	again := d.next(jobs)
	check(again.Ack(false))
	expect("and then, redelivered", []any{string(again.Body), again.Redelivered}, "[sweep true]")
}
