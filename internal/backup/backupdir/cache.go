package backupdir

import (
	"io"
	"slices"
	"sync"

	"virtlvm/internal/base/lazy"
)

const (
	cacheChunk  = 512 << 10
	cacheChunks = 48
)

// chunkCache spares a share the small reads of compressed clusters, each of which would fetch whole blocks again.
type chunkCache struct {
	mu     sync.Mutex
	chunks []*cachedChunk // the most recently used last
}

type cachedChunk struct {
	name   string
	offset int64
	read   func() ([]byte, error)
}

// reader reads one file of a chain through the cache.
func (c *chunkCache) reader(name string, file io.ReaderAt) io.ReaderAt {
	return readerAt(func(data []byte, offset int64) (done int, _ error) {
		if len(data) >= cacheChunk {
			return file.ReadAt(data, offset)
		}
		for done < len(data) {
			at := offset + int64(done)
			chunk, err := c.chunk(name, file, at-at%cacheChunk).read()
			if isMediumError(err) { // perhaps outside of data
				return file.ReadAt(data, offset)
			}
			if at%cacheChunk >= int64(len(chunk)) {
				return done, err
			}
			done += copy(data[done:], chunk[at%cacheChunk:])
		}
		return done, nil
	})
}

func (c *chunkCache) chunk(name string, file io.ReaderAt, offset int64) *cachedChunk {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, chunk := range slices.Backward(c.chunks) {
		if chunk.offset == offset && chunk.name == name {
			c.chunks = append(slices.Delete(c.chunks, i, i+1), chunk)
			return chunk
		}
	}

	chunk := &cachedChunk{name: name, offset: offset, read: lazy.Values(func() ([]byte, error) {
		data := make([]byte, cacheChunk)
		n, err := file.ReadAt(data, offset)
		return data[:n], err
	})}
	if len(c.chunks) == cacheChunks {
		c.chunks = slices.Delete(c.chunks, 0, 1)
	}
	c.chunks = append(c.chunks, chunk)
	return chunk
}
