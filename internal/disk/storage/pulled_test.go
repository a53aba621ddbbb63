package storage

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
)

// pullBench is a directory of images, of which "top" stands for a volume.
type pullBench struct {
	t   *testing.T
	dir string
}

func (b pullBench) sh(script string) {
	b.t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = b.dir
	out, err := cmd.CombinedOutput()
	require.NoError(b.t, err, string(out))
}

func (b pullBench) scan(ended bool) (*Scanner, []Layer, error) {
	s := &Scanner{Resolver: &domain.Resolver{}}
	chain, err := s.Chain(b.t.Context(), []api.Image{{Path: b.dir + "/top", Format: Qcow2}}, ended)
	return s, chain, err
}

// linked creates the chain top, mid and base, and returns the volume with its link.
func (b pullBench) linked(options string) (v model.Volume) {
	b.sh(`qemu-img create -f raw base 1M; qemu-io -f raw -c 'write -P 1 0 1M' base
qemu-img create -f qcow2 -o extended_l2=on -F raw -b $PWD/base mid 1G; qemu-io -c 'write -P 2 600M 4k' -c 'write -z 64k 64k' mid
qemu-img create -f qcow2 -o ` + options + ` -F qcow2 -b $PWD/mid top`)
	s, chain, err := b.scan(false)
	require.NoError(b.t, err)
	link, err := s.NewLink(b.t.Context(), chain)
	require.NoError(b.t, err)
	v.Tags = []string{link.Tag(v)}
	return v
}

func (b pullBench) check(v model.Volume, ended bool) error {
	s, chain, err := b.scan(ended)
	require.NoError(b.t, err)
	return s.CheckLink(b.t.Context(), v, chain)
}

func TestCheckLink(t *testing.T) {
	const (
		flat    = "qemu-img rebase -u -b '' top"
		onBase  = "qemu-img rebase -u -F raw -b $PWD/base top"
		needs   = "still needs its backing image"
		refused = "cannot be put back"
	)
	pull := func(ranges ...string) string {
		return "qemu-io -C -c 'read " + strings.Join(ranges, "' -c 'read ") + "' top; "
	}
	for name, tt := range map[string]struct {
		script, options, want string
		ended                 bool
	}{
		"no pull":            {script: "true"},
		"definition ahead":   {script: "true", ended: true, want: needs},
		"nothing flushed":    {script: flat, want: needs},
		"raw end missing":    {script: pull("0 960k", "600M 4k") + flat, want: needs},
		"subcluster missing": {script: pull("0 1M") + "qemu-io -c 'write -P 2 600M 2k' top; " + flat, options: ",extended_l2=on", want: needs},
		"flushed":            {script: pull("0 1M", "600M 4k") + flat},
		"small clusters":     {script: pull("0 1M", "600M 4k") + flat, options: ",cluster_size=4096"},
		"subclusters":        {script: pull("0 1M", "600M 4k") + flat, options: ",extended_l2=on"},
		"base without zeros": {script: pull("600M 4k") + onBase, want: needs},
		"base flushed":       {script: pull("64k 64k", "600M 4k") + onBase},
		"other chain":        {script: "cp base other; qemu-img rebase -u -F raw -b $PWD/other top"},
		"renamed":            {script: "mv mid new; qemu-img rebase -u -F qcow2 -b $PWD/new top"},
		"image gone":         {script: flat + "; rm mid", want: refused},
		"version 2":          {script: flat, options: ",compat=0.10", want: refused},
	} {
		t.Run(name, func(t *testing.T) {
			b := pullBench{t, t.TempDir()}
			v := b.linked("refcount_bits=16" + tt.options)
			b.sh(tt.script + "; truncate -s %1M top") // like a device
			err := b.check(v, tt.ended)
			if tt.want == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, tt.want)
			require.NotErrorIs(t, err, ErrUncompared)
			if unflushed := new(UnflushedError); tt.want == needs {
				require.ErrorAs(t, err, &unflushed)
				require.NoError(t, Relink(t.Context(), b.dir+"/top", unflushed.Link))
				b.sh("qemu-img check top; qemu-img compare top mid")
				require.NoError(t, b.check(v, false))
			}
		})
	}
}

func TestRelinkKeepsOtherExtensions(t *testing.T) {
	b := pullBench{t, t.TempDir()}
	b.sh("qemu-img create -f raw base 1M; qemu-img create -f qcow2 top 1M; qemu-img bitmap --add top kept; truncate -s 1M top")
	require.NoError(t, Relink(t.Context(), b.dir+"/top", Link{Path: b.dir + "/base", Format: Raw}))
	b.sh("qemu-img check top; qemu-img info top | grep 'name: kept'; qemu-img info top | grep 'backing file format: raw'")
}

func TestLinkTag(t *testing.T) {
	v := model.Volume{ID: model.VolumeID{LV: "own"}, Tags: []string{model.TagBacking + "below"}}
	link := Link{Path: "/srv/a b,c:#%~+é", Format: Qcow2, LV: "below", Depth: 2, InHeader: true}
	tag := link.Tag(v)
	assert.Regexp(t, `^[A-Za-z0-9_+./=:#-]+$`, tag)
	v.Tags = append(v.Tags, tag)
	got, found, err := LinkOf(v)
	require.NoError(t, err)
	assert.True(t, found)
	assert.Equal(t, link, got)

	for name, void := range map[string]model.Volume{
		"copied to another volume":        {ID: model.VolumeID{LV: "copy"}, Tags: v.Tags},
		"flattened by an earlier release": {ID: v.ID, Tags: []string{tag}},
		"frozen":                          {ID: v.ID, Tags: append(model.FrozenTags(), v.Tags...)},
	} {
		_, found, err = LinkOf(void)
		require.NoError(t, err, name)
		assert.False(t, found, name)
	}
	_, _, err = LinkOf(model.Volume{Tags: []string{model.TagLink + "2:x"}})
	require.ErrorContains(t, err, "newer release")
}

func TestUndeclaredBackingFormat(t *testing.T) {
	for create, want := range map[string]*UndeclaredError{
		"-f raw":                       nil,
		"-f qcow2":                     {Format: Qcow2},
		"-f qcow2 -o data_file=data":   {Format: Qcow2, Refers: true},
		"-f qcow2 -u -F raw -b /other": {Format: Qcow2, Refers: true},
		"-f vmdk":                      {Format: "vmdk", Refers: true},
	} {
		b := pullBench{t, t.TempDir()}
		b.sh("qemu-img create " + create + " base 1M; qemu-img create -f qcow2 top 1M; truncate -s 1M top")
		require.NoError(t, Relink(t.Context(), b.dir+"/top", Link{Path: b.dir + "/base"}))
		_, chain, err := b.scan(false)
		require.Len(t, chain, 2, create)
		if want == nil {
			require.NoError(t, err)
			continue
		}
		want.Path = b.dir + "/base"
		assert.Equal(t, want, err, create)
	}
}
