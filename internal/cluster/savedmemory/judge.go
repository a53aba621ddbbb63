package savedmemory

import "time"

// verdict is what a mark says about an image.
type verdict int

const (
	matching   verdict = iota // the volume is as the image left it
	unverified                // nothing shows otherwise
	outdated                  // a writer has had the volume since
	unrecorded                // no save has left the volume, although this release was running the guest
)

// clockSlack allows for the coarse clock of a file system.
const clockSlack = 20 * time.Millisecond

// image is what is known of saved memory that is about to resume.
type image struct {
	guest    string    // UUID
	stamp    string    // empty if it has none
	modified time.Time // zero if the file was not found
	managed  bool      // it is a managed-save image, so neither a copy nor a memory snapshot
}

// precedes reports whether the image is known to be older than a time. A copy can look newer than it is, but not older.
func (im image) precedes(millis int64) bool {
	return !im.modified.IsZero() && im.modified.Add(clockSlack).UnixMilli() < millis
}

// judge compares an image with the mark of a volume. ranAt is the guest's run.Since on this host.
func judge(im image, m mark, ranAt int64) verdict {
	switch {
	case m.state == stateSaved:
		return judgeSaved(im, m)
	case m.state == stateWritten:
		return judgeWritten(im, m)
	case im.precedes(ranAt):
		return outdated
	case im.stamp != "" && !im.managed:
		return unrecorded
	}
	return unverified
}

func judgeSaved(im image, m mark) verdict {
	switch {
	case im.guest != m.guest:
		return outdated
	case im.stamp != "" && im.stamp == m.stamp:
		return matching
	case im.precedes(m.since):
		return outdated
	case im.stamp == "" || m.stamp == "":
		return unverified
	}
	// 'virsh save --xml' can store an earlier stamp of the same run.
	writtenBySave := im.modified.UnixMilli() > m.since && im.modified.UnixMilli() <= m.at
	if writtenBySave && runOf(im.stamp) == runOf(m.stamp) {
		return unverified
	}
	return outdated
}

// judgeWritten accepts only what may be a later save that left no mark, such as one under an earlier release.
func judgeWritten(im image, m mark) verdict {
	later := im.modified.UnixMilli() > m.at
	switch {
	case !later, im.stamp != "" && im.stamp == m.stamp:
		return outdated
	case im.managed:
		return unverified
	case im.stamp != "", m.stamp == "": // the latter may be a copy of the image whose mark was voided
		return outdated
	}
	return unverified
}
