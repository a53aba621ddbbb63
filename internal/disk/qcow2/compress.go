package qcow2

import (
	"math/bits"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/zstd"
)

const (
	// maxWorkers leaves the other processors of a host to its guests.
	maxWorkers = 4
	// packSize is the amount of compressed clusters that are written together. Half a cluster of padding follows them.
	packSize = 4 << 20
)

// packer collects compressed clusters of the current L2 table. Each begins a sector, so that it can be copied as it is.
type packer struct {
	encoder  *zstd.Encoder
	buffers  [][]byte
	data     []byte
	clusters []packedCluster
}

type packedCluster struct {
	index          int64 // in the L2 table
	offset, length int64 // in packer.data
}

// sizeShift returns the position of the number of additional sectors in the L2 entry of a compressed cluster.
func sizeShift(cluster int64) int {
	return 62 - (bits.TrailingZeros64(uint64(cluster)) - 8) //nolint:gosec // never negative
}

// compress stores those clusters uncompressed that would not become smaller.
func (w *Writer) compress(virtual int64, data []byte) {
	frames, err := w.packer.encode(slices.Collect(slices.Chunk(data, int(w.spec.Cluster))))
	if err != nil {
		w.err = err
		return
	}
	var done int64
	for i, frame := range frames {
		if len(frame) == 0 || int64(len(frame)) > w.spec.Cluster-sector {
			continue
		}
		at := int64(i) * w.spec.Cluster
		w.addPlain(virtual+done, data[done:at])
		w.pack(virtual+at, frame)
		done = at + w.spec.Cluster
	}
	w.addPlain(virtual+done, data[done:])
}

// encode returns a frame for each cluster, which is empty if it is not worth the attempt. The frames are valid until the next call.
func (p *packer) encode(clusters [][]byte) (_ [][]byte, err error) {
	workers := min(runtime.GOMAXPROCS(0), maxWorkers)
	if p.encoder == nil {
		p.encoder, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(workers),
			zstd.WithWindowSize(DefaultCluster), zstd.WithEncoderCRC(false))
		if err != nil {
			return nil, err
		}
	}
	for len(p.buffers) < len(clusters) {
		p.buffers = append(p.buffers, nil)
	}

	var taken atomic.Int64
	var group sync.WaitGroup
	for range min(workers, len(clusters)) {
		group.Go(func() {
			for i := taken.Add(1) - 1; i < int64(len(clusters)); i = taken.Add(1) - 1 {
				p.buffers[i] = p.buffers[i][:0]
				if !looksRandom(clusters[i]) {
					p.buffers[i] = p.encoder.EncodeAll(clusters[i], p.buffers[i])
				}
			}
		})
	}
	group.Wait()
	return p.buffers[:len(clusters)], nil
}

// looksRandom samples a cluster. In encrypted or compressed data, two of the samples are hardly more often equal than by chance.
func looksRandom(cluster []byte) bool {
	const pieces, length = 32, 32
	const samples = pieces * length
	const pairsByChance = samples * (samples - 1) / 2 / 256
	if len(cluster) < samples {
		return false
	}
	var seen [256]int
	equalPairs := 0
	for piece := range slices.Chunk(cluster, len(cluster)/pieces) {
		for _, b := range piece[len(piece)-length:] { // a file's last block ends with zeros
			equalPairs += seen[b]
			seen[b]++
		}
	}
	return equalPairs < pairsByChance*11/10
}

// pack stores the zstd frame of one cluster.
func (w *Writer) pack(virtual int64, frame []byte) {
	index := w.seek(virtual)
	p := &w.packer
	length := count(int64(len(frame)), sector) * sector
	p.clusters = append(p.clusters, packedCluster{index: index, offset: int64(len(p.data)), length: length})
	p.data = append(p.data, frame...)
	p.data = append(p.data, make([]byte, length-int64(len(frame)))...)
	w.stored += w.spec.Cluster
	if len(p.data) >= packSize {
		w.flushPacked()
	}
}

// flushPacked gives each cluster of the file a reference for every compressed one that touches it.
func (w *Writer) flushPacked() {
	p := &w.packer
	first := len(w.refcounts.pending)
	at := w.add(p.data)
	counts := w.refcounts.pending[first:]
	clear(counts)
	for _, c := range p.clusters {
		for i := c.offset / w.spec.Cluster; i*w.spec.Cluster < c.offset+c.length; i++ {
			counts[i]++
		}
		additional := c.length/sector - 1
		put(w.l2, c.index, additional<<sizeShift(w.spec.Cluster)|(at+c.offset), compressed)
	}
	p.data = p.data[:0]
	p.clusters = p.clusters[:0]
	w.addFullRefcounts()
}
