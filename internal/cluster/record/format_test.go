package record

import (
	"bytes"
	"crypto/rand"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lvm"
)

var testVolume = model.Volume{ID: model.VolumeID{LV: "lv-uuid"}}

// memory is a volume that loses power in write number tear, and leaves garbage in its range.
type memory struct {
	data []byte
	tear int
}

func newMemory() *memory { return &memory{data: make([]byte, 16*block)} }

func (m *memory) WriteAt(p []byte, offset int64) (int, error) {
	if m.tear--; m.tear == 0 {
		_, _ = rand.Read(m.data[offset:][:len(p)])
		return 0, io.ErrShortWrite
	}
	return copy(m.data[offset:], p), nil
}

func (m *memory) save(t *testing.T, content string) error {
	h, slot, _ := readHeader(bytes.NewReader(m.data), testVolume.ID.LV)
	payload, err := pack(map[string][]byte{"a/b": []byte(content)})
	require.NoError(t, err)
	return commit(m, h.next("vm1", payload), payload, slot)
}

func (m *memory) load() (string, error) {
	rec, _, err := load(bytes.NewReader(m.data), testVolume)
	return string(rec.Sections["a/b"]), err
}

func TestTornWrites(t *testing.T) {
	for schedule := range 4 * 4 * 4 * 4 {
		m, current := newMemory(), ""
		for i, content := range []string{"one", "two", "three", "four"} {
			m.tear = schedule >> (2 * i) & 3
			allowed := []string{content}
			if m.save(t, content) != nil {
				allowed = append(allowed, current)
			}
			got, err := m.load()
			if got == "" {
				require.ErrorIs(t, err, errBlank, schedule)
			}
			require.Contains(t, allowed, got, schedule)
			current = got
		}
	}
}

func TestDamage(t *testing.T) {
	newer := newHeader(testVolume.ID.LV)
	newer.Version++
	for name, c := range map[string]struct {
		damage func([]byte)
		want   error
	}{
		"first header":  {func(b []byte) { clear(b[:block]) }, nil},
		"second header": {func(b []byte) { b[block+60]++ }, nil},
		"both headers":  {func(b []byte) { b[60]++; b[block+60]++ }, errDamaged},
		"payload":       {func(b []byte) { b[dataStart+block+10]++ }, errDamaged},
		"newer version": {func(b []byte) { copy(b[block:], newer.encode()) }, errNewer},
		"reused extent": {func(b []byte) { clear(b); copy(b[block:], newHeader("other").next("vm2", nil).encode()) }, errBlank},
	} {
		m := newMemory()
		require.NoError(t, m.save(t, "old"))
		require.NoError(t, m.save(t, "new"))
		c.damage(m.data)
		got, err := m.load()
		require.ErrorIs(t, err, c.want, name)
		assert.Equal(t, c.want == nil, got == "new", name)
	}
}

func TestSegmentReader(t *testing.T) {
	root, pv := t.TempDir(), make([]byte, 4*block)
	_, _ = rand.Read(pv)
	require.NoError(t, os.WriteFile(root+"/pv", pv, 0o600))
	r := segmentReader(t.Context(), root, []lvm.Extent{{Device: "/pv", Offset: 2 * block, Length: 2 * block}, {Device: "/pv", Length: block}})
	got := make([]byte, block+7)
	_, err := r.ReadAt(got, block)
	require.NoError(t, err)
	assert.Equal(t, append(pv[3*block:], pv[:7]...), got)
	_, err = r.ReadAt(got, 2*block)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
}
