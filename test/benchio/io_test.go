// Package benchio measures QEMU's block layer with virtlvm's settings and with others; see docs/performance.md.
package benchio

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/backup/storagedaemon"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain/domainedit"
)

const (
	block    = 4 << 10
	gibibyte = 1 << 30
	tebibyte = 1 << 40
	proxmox  = "extended_l2=on,cluster_size=128k"
)

func tool(b *testing.B, argv ...string) {
	out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
	require.NoError(b, err, "%s", out)
}

func image(b *testing.B, size int64, options ...string) string {
	path := b.TempDir() + "/image"
	tool(b, "qemu-img", "create", "-f", "qcow2", "-o", strings.Join(append(options, "compat=1.1"), ","), path, fmt.Sprint(size))
	return path
}

// attach calls use with a disk as a guest would see it.
func attach(b *testing.B, disk storagedaemon.Args, use func(*nbd.Conn)) {
	disk["node-name"] = "disk"
	require.NoError(b, storagedaemon.Run(b.Context(), &hostfile.FS{}, nil, nil, func(m *storagedaemon.Monitor) {
		m.Do("blockdev-add", disk)
		socket := m.Export("disk", storagedaemon.Args{"writable": true})
		m.Then(func() error {
			conn, err := nbd.Dial(b.Context(), nbd.Export{Socket: socket, Name: "disk"})
			if err == nil {
				defer conn.Close()
				use(conn)
			}
			return err
		})
	}))
}

// BenchmarkReads reads random blocks of a full disk, 16 at a time, after one read from each L2 table.
func BenchmarkReads(b *testing.B) {
	const size, depth = 2 * tebibyte, 16
	plain, raw := image(b, size, "preallocation=metadata"), 0.0
	read := func(name, path string, disk storagedaemon.Args) {
		b.Run(name, func(b *testing.B) {
			disk["file"] = serve(b, path, 2*time.Millisecond).node()
			attach(b, disk, func(conn *nbd.Conn) {
				buffer, ranges := make([]byte, depth*block), make([]storage.Range, depth)
				batch := func(offset func() int64) {
					for i := range ranges {
						ranges[i] = storage.Range{Offset: offset(), Length: block}
					}
					require.NoError(b, conn.Read(buffer, ranges))
				}
				for at := int64(size); at > 0; {
					batch(func() int64 { at -= gibibyte / 2; return at })
				}
				began, reads := time.Now(), 0.0
				for ; time.Since(began) < 5*time.Second; reads += depth {
					batch(func() int64 { return rand.Int64N(size/block) * block })
				}
				rate := reads / time.Since(began).Seconds()
				raw = cmp.Or(raw, rate)
				b.ReportMetric(rate, "reads/s")
				b.ReportMetric(rate/raw, "of-raw")
			})
		})
	}
	read("raw", plain, storagedaemon.Args{"driver": "raw"})
	read("virtlvm", plain, storagedaemon.Args{"driver": "qcow2", "cache-size": domainedit.MetadataCache(storage.Header{Size: size}.Tables())})
	// Proxmox creates a disk with QEMU's defaults, and uses its own settings for overlays.
	read("qemu_and_proxmox", plain, storagedaemon.Args{"driver": "qcow2"})
}

// BenchmarkWrites writes scattered blocks to a new overlay, in two rounds. The first also creates the L2 tables.
func BenchmarkWrites(b *testing.B) {
	const size, writes = 16 * gibibyte, 10_000
	for name, options := range map[string][]string{"virtlvm": qemuimg.ImageSpec{Size: size}.Over("", "").Options, "qemu": nil, "proxmox": {proxmox}} {
		b.Run(name, func(b *testing.B) {
			path := image(b, size, options...)
			for _, round := range []string{"first", "second"} {
				top, below := serve(b, path, 0), serve(b, image(b, size), 0)
				attach(b, storagedaemon.Args{"driver": "qcow2", "file": top.node(), "backing": storagedaemon.Args{"driver": "raw", "file": below.node()}}, func(conn *nbd.Conn) {
					for range writes {
						require.NoError(b, conn.Write(rand.Int64N(size/block)*block, bytes.Repeat([]byte{1}, block)))
					}
				})
				b.ReportMetric(float64(top.bytes.Load()+below.bytes.Load())/(writes*block), "I/O-per-write-"+round)
			}
			usage, err := storage.ReadUsage(b.Context(), path)
			require.NoError(b, err)
			b.ReportMetric(float64(usage.End>>20), "MiB-growth")
		})
	}
}

// BenchmarkListing counts what the survey of each minute and a listing read of a full image.
func BenchmarkListing(b *testing.B) {
	count := func(size int64) (survey, listing float64) {
		path, total := image(b, size, "preallocation=metadata"), new(atomic.Int64)
		read := func(r storage.Range) ([]byte, error) {
			total.Add(r.Length)
			return storage.Read(b.Context(), path, r)
		}
		usage, err := storage.ParseUsage(read)
		require.NoError(b, err)
		require.InEpsilon(b, size, usage.Used, 0.01)
		survey = float64(total.Load())
		_, err = storage.EstimateCopy(read)
		require.NoError(b, err)
		return survey, float64(total.Load())
	}
	survey, listing := count(tebibyte)
	largeSurvey, largeListing := count(10 * tebibyte)
	b.ReportMetric(largeSurvey/survey, "survey-10TiB/1TiB")
	b.ReportMetric(largeListing/listing, "listing-10TiB/1TiB")
}

// BenchmarkFlatten flattens idle overlays on 1 GiB of data.
func BenchmarkFlatten(b *testing.B) {
	flatten := func(size int64) float64 {
		layer := func(path string) storage.Layer {
			return storage.Layer{Image: api.Image{Path: path, Format: storage.Qcow2}, Header: storage.Header{Size: size}}
		}
		v := storage.Volume{Image: layer(image(b, size, qemuimg.ImageSpec{Size: size}.Over("", "").Options...)), Backing: []storage.Layer{layer(image(b, size))}}
		tool(b, "qemu-io", "-c", "write -P 7 0 512M", "-c", "write -P 8 9G 512M", v.Backing[0].Path)
		began := time.Now()
		require.Zero(b, step.Host{Files: &hostfile.FS{}, Stdout: io.Discard, Stderr: os.Stderr}.Run(b.Context(), step.FlattenStep(v, gibibyte, 0)[2:]))
		elapsed := time.Since(began)
		tool(b, "qemu-img", "compare", v.Image.Path, v.Backing[0].Path)
		require.NoError(b, errors.Join(os.Remove(v.Image.Path), os.Remove(v.Backing[0].Path)))
		return elapsed.Seconds()
	}
	b.ReportMetric(flatten(tebibyte)/flatten(10*gibibyte), "1TiB/10GiB")
}
