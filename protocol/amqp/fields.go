package amqp

// EachField calls f for each field of a table, in order, until f returns false. The table begins with its size and was checked: by
// ScanProperties or ReadTable. A value begins with the letter of its type. Nothing is copied.
func EachField(table []byte, f func(name, value []byte) bool) {
	if len(table) < 4 {
		return
	}
	for b := table[4:]; len(b) > 0; {
		name, rest, _ := readShort(b, true)
		after, err := skipValue(rest, 1)
		if err != nil || !f(name, rest[:len(rest)-len(after)]) {
			return
		}
		b = after
	}
}
