package benchio

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/diskbackup"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

var copyMiB = flag.Int64("copy-mib", 128, "the data of each disk in BenchmarkCopies, in MiB")

const (
	mebibyte = 1 << 20
	cluster  = 64 << 10
)

// copyBench is the storage of BenchmarkCopies, with an aged disk.
type copyBench struct {
	slowStorage
	size   int64 // of a disk
	room   int64 // of a thin volume
	source volume
}

// BenchmarkCopies runs the steps of each command that copies, on storage with latency. It divides their time by that of qemu-img
// convert, with its defaults and with -W -m 16, plus qemu-img compare if the steps verify. It needs root.
func BenchmarkCopies(b *testing.B) {
	c := copyBench{slowStorage: newSlowStorage(b), size: *copyMiB * mebibyte}
	c.room = c.size + 16*mebibyte
	c.source = c.aged(b, "source")

	b.Run("device", c.device)
	b.Run("clone", func(b *testing.B) { c.convert(b, c.source, storage.Qcow2, storage.Qcow2) })
	b.Run("clone_two_disks", c.twoDisks)
	b.Run("copy_to_raw", func(b *testing.B) { c.convert(b, c.source, storage.Qcow2, storage.Raw) })
	b.Run("copy_raw", func(b *testing.B) {
		tool(b, "qemu-img", "convert", c.source.quick, c.quick+"/raw")
		c.convert(b, c.volume(b, "raw", c.size), storage.Raw, storage.Raw)
	})
	b.Run("import", c.importFile)
	b.Run("export", c.export)
	b.Run("move", c.move)
	b.Run("backup", c.backup)
	b.Run("verification", c.verification)
	b.Run("restore", c.restore)
	b.Run("zeroing", c.zeroing)
}

// device shows what the storage itself does. Without latency, or with one request at a time, the other figures would mean nothing.
func (c copyBench) device(b *testing.B) {
	const requests = 500
	device := c.target(b, storage.Raw).device
	eachTakes := func(options ...string) time.Duration {
		bench := []string{"qemu-img", "bench", "-f", "raw", "-t", "none", "-c", fmt.Sprint(requests), device}
		return time.Duration(c.run(b, job.Steps("", slices.Concat(bench, options))) / requests * float64(time.Second))
	}
	b.ReportMetric(0, "ns/op")
	for name, options := range map[string][]string{"read": nil, "write": {"-w"}} {
		alone := eachTakes(append(options, "-d", "1")...)
		require.GreaterOrEqual(b, alone, latency/2, name)
		b.ReportMetric(alone.Seconds()*1000, "ms/"+name)
		b.ReportMetric(eachTakes(append(options, "-d", "16")...).Seconds()*1000, "ms/"+name+"-of-16")
	}
}

// aged returns a full thin volume whose clusters were written in random order. Every third ends in zeros, as many files do.
func (c copyBench) aged(b *testing.B, name string) volume {
	path := filepath.Join(c.quick, name)
	tool(b, "qemu-img", "create", "-f", "qcow2", path, fmt.Sprint(c.size))
	write(b, path, rand.Perm(int(c.size/cluster)))
	return c.volume(b, name, c.room)
}

// write fills clusters of a qcow2 image, in the given order.
func write(b *testing.B, path string, clusters []int) {
	argv := []string{"qemu-io", "-t", "unsafe", "-f", "qcow2", path}
	for _, n := range clusters {
		length := cluster
		if n%3 == 0 {
			length -= 2 * block
		}
		argv = append(argv, "-c", fmt.Sprint("write -q -P ", 1+rand.N(255), " ", n*cluster, " ", length))
	}
	tool(b, argv...)
}

func (c copyBench) target(b *testing.B, format string) volume {
	if format == storage.Raw {
		return c.volume(b, "target", c.size)
	}
	return c.volume(b, "target", c.room)
}

func planned(from volume, format, toFormat string) qemuimg.Copy {
	return copies.Plan{CopyArgs: api.CopyArgs{Source: from.Name(), Format: format, ToFormat: toFormat}}.Copy()
}

func (c copyBench) convert(b *testing.B, from volume, format, toFormat string) {
	to := c.target(b, toFormat)
	steps := dest.VolumeTarget(to.Volume).Fill(planned(from, format, toFormat), c.size)
	c.measure(b, steps, bare{from: from.device, format: format, to: to.device, toFormat: toFormat, verifies: true})
}

// twoDisks divides the time of two copies side by side by that of one after the other.
func (c copyBench) twoDisks(b *testing.B) {
	var disks []step.Disk
	for i, from := range []volume{c.source, c.aged(b, "second")} {
		to := c.volume(b, fmt.Sprint("target", i), c.room)
		steps := dest.VolumeTarget(to.Volume).Fill(planned(from, storage.Qcow2, storage.Qcow2), c.size)
		disks = append(disks, step.Disk{Name: to.device, Steps: steps})
	}
	together := c.run(b, step.SideBySide(0, disks...))
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(2*float64(c.size)/mebibyte/together, "MiB/s")
	b.ReportMetric(together/c.run(b, slices.Concat(disks[0].Steps, disks[1].Steps)), "of-sequence")
}

func (c copyBench) importFile(b *testing.B) {
	file, err := new(hostfile.FS).Stat(b.Context(), c.dir+"/source")
	require.NoError(b, err)
	file.Untrusted = true
	name := qemuimg.JSONName(imagefile.Image{File: file, Format: storage.Qcow2}.Node(nil))
	plan := qemuimg.Copy{From: qemuimg.Image{Name: name, Format: storage.Qcow2}, To: qemuimg.Image{Format: storage.Qcow2}}
	to := c.target(b, storage.Qcow2)
	c.measure(b, dest.VolumeTarget(to.Volume).Fill(plan, c.size, file), bare{from: file.Path, to: to.device, verifies: true})
}

func (c copyBench) export(b *testing.B) {
	file := dest.File{Deps: deps.Deps{Files: &hostfile.FS{}}, Key: "bench", Target: hostfile.Target{Path: c.dir + "/export"}}
	to, err := file.Create(b.Context(), dest.Spec{})
	require.NoError(b, err)
	steps := to.Fill(planned(c.source, storage.Qcow2, storage.Qcow2), c.size)
	c.measure(b, steps, bare{from: c.source.device, to: to.File.Path, verifies: true})
}

// move also stands for the copy of a thin volume, which keeps its image.
func (c copyBench) move(b *testing.B) {
	to := c.target(b, storage.Qcow2)
	image := step.ImageCopy{From: step.ImagePlace{Device: c.source.device}, To: step.ImagePlace{Device: to.device}, Size: c.room}
	c.measure(b, image.Steps(c.size), bare{from: c.source.device, to: to.device, verifies: true})
}

func (c copyBench) repo(b *testing.B) backupdir.Repo {
	return backupdir.Repo{FS: &hostfile.FS{}, Path: filepath.Join(c.dir, filepath.Base(b.Name()))}
}

// beginBackup returns the job and the ID of the next backup of a stopped guest.
func (c copyBench) beginBackup(b *testing.B, disk volume) ([]job.Step, string) {
	repo := c.repo(b)
	id, err := repo.Next(b.Context(), time.Now())
	require.NoError(b, err)
	header, err := storage.ReadHeader(b.Context(), disk.device, storage.Qcow2)
	require.NoError(b, err)
	layer := diskbackup.Layer{
		Image: api.Image{Path: disk.device, Format: storage.Qcow2}, Volume: disk.ID.LV, Size: c.size, HasBitmaps: header.Bitmaps > 0,
	}
	backup := step.GuestBackup{Request: diskbackup.Request{
		Dir: repo.Path, Ledger: b.TempDir(), Chains: map[string][]diskbackup.Layer{"vda": {layer}},
		Manifest: backupdir.Manifest{ID: id, Disks: []backupdir.Disk{{Target: "vda", Format: storage.Qcow2, VirtualSize: c.size}}},
	}}
	require.NoError(b, repo.Begin(b.Context(), &backup.Manifest, []byte("<domain/>"), nil))
	return job.Steps("", backup.Step()), id
}

// backedUp returns the latest of two backups. The second has changed a random half of the clusters.
func (c copyBench) backedUp(b *testing.B) (id string) {
	disk := c.aged(b, "guest")
	steps, _ := c.beginBackup(b, disk)
	c.run(b, steps)
	write(b, disk.quick, rand.Perm(int(c.size / cluster))[:c.size/cluster/2])
	steps, id = c.beginBackup(b, disk)
	c.run(b, steps)
	manifest, err := c.repo(b).Load(b.Context(), id)
	require.NoError(b, err)
	require.NotEmpty(b, manifest.Disks[0].Parent, manifest.Disks[0].Reason)
	return id
}

func (c copyBench) backup(b *testing.B) {
	disk := c.aged(b, "guest")
	steps, id := c.beginBackup(b, disk)
	c.measure(b, steps, bare{from: disk.device, to: c.repo(b).Image(id, "vda").Path})
}

// verification reads a full backup. Its reference copies that to nowhere.
func (c copyBench) verification(b *testing.B) {
	steps, id := c.beginBackup(b, c.aged(b, "guest"))
	c.run(b, steps)
	steps = job.Steps("", step.VerifyBackupsStep([]string{c.repo(b).Path}, id, 0))
	c.measure(b, steps, bare{from: c.repo(b).Image(id, "vda").Path, to: c.nothing(), toFormat: "null-co"})
}

func (c copyBench) restore(b *testing.B) {
	restore := step.RestoreBackup{Dir: c.repo(b).Path, ID: c.backedUp(b)}
	to := c.target(b, storage.Qcow2)
	tool(b, "qemu-img", "create", "-f", "qcow2", to.device, fmt.Sprint(c.size))
	restore.Add("vda", storage.Qcow2, to.Volume)
	c.measure(b, job.Steps("", restore.Step()), bare{from: c.repo(b).Image(restore.ID, "vda").Path, to: to.device})
}

func (c copyBench) zeroing(b *testing.B) {
	to := c.target(b, storage.Raw)
	steps := step.ZeroSteps(to.device, to.ID.DMUUID(), 0, c.size, 0, false)
	c.measure(b, steps, bare{from: c.nothing(), format: "null-co", to: to.device, toFormat: storage.Raw})
}

// nothing names a disk that reads as zeros and ignores writes.
func (c copyBench) nothing() string {
	return qemuimg.JSONName(qemuimg.Node{"size": c.size, "read-zeroes": true})
}

// run runs the steps as a job does, and returns the seconds that they take.
func (c copyBench) run(b *testing.B, steps []job.Step) float64 {
	began := time.Now()
	for _, s := range steps {
		if s.Argv[0] != job.Self {
			tool(b, s.Argv...)
			continue
		}
		host := step.Host{
			Devices: step.BlockDevices(c.sysfs), Files: &hostfile.FS{}, HasNBD: step.NBDInstalled,
			Sleep: wait.Sleep, Stdout: io.Discard, Stderr: os.Stderr,
		}
		require.Zero(b, host.Run(b.Context(), s.Argv[2:]), "%q", s.Argv)
	}
	return time.Since(began).Seconds()
}

// bare is the same copy with qemu-img alone. The formats are qcow2 by default.
type bare struct {
	from, format string
	to, toFormat string
	verifies     bool
}

// result describes the image that a copy has written.
type result struct {
	seconds float64 // of the copy
	reading float64 // seconds to read it from start to end, 1 MiB at a time
	pieces  int     // that are contiguous in the image
	end     int64   // of the image
}

// measure runs the steps, and then qemu-img between the same places. No copy finds its source in the page cache.
func (c copyBench) measure(b *testing.B, steps []job.Step, reference bare) {
	reference.format = cmp.Or(reference.format, storage.Qcow2)
	reference.toFormat = cmp.Or(reference.toFormat, storage.Qcow2)
	copyWith := func(steps []job.Step) result {
		c.dropCache(b, reference.from)
		r := result{seconds: c.run(b, steps)}
		if reference.toFormat == storage.Qcow2 {
			c.inspect(b, reference.to, &r)
		}
		return r
	}
	convertWith := func(options ...string) result {
		convert := []string{"qemu-img", "convert", "-n", "-t", "none", "-T", "none", "-f", reference.format, "-O", reference.toFormat}
		if reference.toFormat == storage.Qcow2 {
			tool(b, "qemu-img", "create", "-f", "qcow2", reference.to, fmt.Sprint(c.size))
			convert = append(convert, "--target-is-zero")
		}
		return copyWith(job.Steps("", slices.Concat(convert, options, []string{reference.from, reference.to})))
	}
	ours := copyWith(steps)
	parallel := convertWith("-W", "-m", "16")
	ordered := convertWith()
	var comparing float64
	if reference.verifies {
		compare := []string{"qemu-img", "compare", "-T", "none", "-f", reference.format, "-F", reference.toFormat}
		comparing = c.run(b, job.Steps("", append(compare, reference.from, reference.to)))
	}

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(c.size)/mebibyte/ours.seconds, "MiB/s")
	b.ReportMetric(ours.seconds/(ordered.seconds+comparing), "of-default")
	b.ReportMetric(ours.seconds/(parallel.seconds+comparing), "of-W16")
	if reference.toFormat == storage.Qcow2 {
		b.ReportMetric(ours.reading/ordered.reading, "read-time-of-default")
		b.ReportMetric(parallel.reading/ordered.reading, "W16-read-time-of-default")
		b.ReportMetric(float64(ours.pieces), "pieces")
		b.ReportMetric(float64(parallel.pieces), "W16-pieces")
		b.ReportMetric(float64(ours.end)/float64(ordered.end), "size-of-default")
	}
}

func (c copyBench) dropCache(b *testing.B, path string) {
	if filepath.IsAbs(path) {
		tool(b, "dd", "if="+path, "iflag=nocache", "count=0")
	}
}

func (c copyBench) inspect(b *testing.B, path string, r *result) {
	read := []string{"qemu-img", "bench", "-f", "qcow2", "-t", "none", "-d", "1", "-s", "1M", "-c", fmt.Sprint(c.size / mebibyte), path}
	r.reading = c.run(b, job.Steps("", read))
	usage, err := storage.ReadUsage(b.Context(), path)
	require.NoError(b, err)
	r.end = usage.End

	list := func(out io.Writer) error {
		cmd := exec.Command("qemu-img", "map", "--output=json", "-f", "qcow2", path)
		cmd.Stdout = out
		return cmd.Run()
	}
	require.NoError(b, qemuimg.EachExtent(list, func(qemuimg.Extent) error {
		r.pieces++
		return nil
	}))
}
