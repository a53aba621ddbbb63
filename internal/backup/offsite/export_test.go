package offsite

// The tests divide images into parts of one chunk.
func init() { partSize = chunkSize }
