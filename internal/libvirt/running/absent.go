package running

import (
	"time"

	"golang.org/x/sys/unix"
)

// present lists the guests in one version of the status directory.
type present struct {
	version int64
	uuids   map[string]bool
}

// version returns the directory's ctime, or 0 if that is so recent that another change could have the same.
func (o *Observer) version() int64 {
	var st unix.Stat_t
	if unix.Stat(o.dir, &st) != nil || time.Since(time.Unix(st.Ctim.Unix())) < 100*time.Millisecond {
		return 0
	}
	return st.Ctim.Nano()
}

func (o *Observer) rememberPresent(version int64, s Snapshot) {
	p := &present{version, make(map[string]bool, len(s.ByUUID))}
	for uuid := range s.ByUUID {
		p.uuids[uuid] = true
	}
	if version == 0 || len(s.Unknown) > 0 {
		p = nil
	}
	o.present.Store(p)
}

// Absent reports whether Observe would certainly not find a guest, without reading any status file.
func (o *Observer) Absent(uuid string) bool {
	p := o.present.Load()
	return p != nil && !p.uuids[uuid] && p.version == o.version()
}
