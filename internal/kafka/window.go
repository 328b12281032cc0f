package kafka

// windowFirst is the size of the first fetch of a backlog, in compressed bytes.
const windowFirst = 256 << 10

// nextWindow returns the size of the next fetch of a single partition. Brokers count compressed bytes, and repetitive
// rows grow 200 times when they are decompressed. So the window starts small, and follows the size of the last answer
// in memory (I8). behind says that the partition has more records.
func nextWindow(window, maxBytes int32, decompressed int, behind bool) int32 {
	aim, size := 2*int64(maxBytes), int64(decompressed)
	switch {
	case size > 2*aim:
		return max(int32(int64(window)*aim/size), shareMin)
	case !behind:
		return min(window, windowFirst)
	case size < aim:
		return int32(min(2*int64(window), int64(max(maxBytes, shareMin))))
	}
	return window
}
