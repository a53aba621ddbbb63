package random

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/record"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
)

// incidental matches what differs between two runs of a command.
var incidental = regexp.MustCompile(strings.Join([]string{
	`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`, // UUIDs
	`\w{6}(-\w{4}){5}-\w{6}`,                    // those of LVM
	`([0-9a-f]{2}:){5}[0-9a-f]{2}`,              // MAC addresses
	`\d{4}-?\d\d-?\d\d[T-][\d:.]+Z?`,            // times
	`[0-9a-f]{8,}|-r?[0-9a-f]{6}\b`,             // checksums and random names
	`[A-Z2-7]{26}`,                              // IDs of registrations
	`kvm-[a-c]-\d+`,                             // command keys
	`"seconds":[\d.]+`,                          // durations of the self-test
}, "|"))

// unescape makes the XML in a JSON document readable, and treats the two words for a clean stop alike. Which of them is stored
// depends on whether the hook or the command is first.
var unescape = strings.NewReplacer(`\n`, "\n", `\u003c`, "<", `\u003e`, ">", `"end": "stopped"`, `"end": "shutdown"`)

// storedState describes the guests, volumes, records and files as sorted lines, which two clusters can have in common.
func storedState(s *rig.AdminSim) (lines []string) {
	add := func(object, content string) {
		for line := range strings.Lines(content) {
			lines = append(lines, withoutIncidentals(s, object+": "+strings.Trim(line, " ,\n")))
		}
	}
	hosts := s.Observe().Hosts
	for name, h := range hosts {
		for _, dom := range h.Defined {
			add(name+" defines "+dom.Name, dom.XML)
		}
		for _, dom := range h.Running {
			add(name+" runs "+dom.Name, asJSON(s, []any{dom.Paused, dom.Disks}))
		}
		add(name+" has saved", strings.Join(h.Saved, "\n"))
	}
	describeSAN(s, s.Cluster.Hosts[cluster.SortedKeys(hosts)[0]], add)
	describeFiles(s, add)
	slices.Sort(lines)
	return lines
}

func withoutIncidentals(s *rig.AdminSim, line string) string {
	plain, known := s.PlainLines[line]
	if !known {
		plain = incidental.ReplaceAllString(strings.ReplaceAll(line, s.Dir, "DIR"), "*")
		s.PlainLines[line] = plain
	}
	return plain
}

func asJSON(s *rig.AdminSim, value any) string {
	doc, err := json.Marshal(value)
	require.NoError(s.T, err)
	return string(doc)
}

func describeSAN(s *rig.AdminSim, h *cluster.Host, add func(object, content string)) {
	ctx := view.Ensure(ctx)
	d := h.Node().UnwrappedDeps()
	groups, err := d.Engine.Groups(ctx)
	require.NoError(s.T, err)
	for _, vg := range groups {
		add(vg.Name, "exists\n"+strings.Join(vg.Tags, "\n"))
	}
	volumes, err := d.Engine.ManagedVolumes(ctx)
	require.NoError(s.T, err)
	for _, v := range volumes {
		object := v.Name()
		uuid, isRecord := v.HasTagOf(model.TagRecord)
		if uuid == model.ClusterRecord { // it can be in any VG, and an empty one is as good as none
			object = "the cluster's record"
		} else {
			add(object, asJSON(s, v.Size>>20)+" MiB\n"+strings.Join(v.Tags, "\n"))
		}
		if !isRecord {
			continue
		}
		r, err := d.Records().Read(ctx, uuid, v.VG)
		if err != nil && !errors.Is(err, record.ErrNone) {
			add(object, err.Error())
		}
		for name, section := range r.Sections {
			var text bytes.Buffer
			if json.Indent(&text, section, "", "") != nil {
				text.WriteString("binary")
			}
			add(object+" "+name, unescape.Replace(text.String()))
		}
	}
}

func describeFiles(s *rig.AdminSim, add func(object, content string)) {
	require.NoError(s.T, filepath.WalkDir(s.Dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content := []byte("exists")
		if ext := filepath.Ext(path); ext == ".json" || ext == ".xml" {
			content, err = os.ReadFile(path)
		}
		add(path, string(content))
		return err
	}))
}
