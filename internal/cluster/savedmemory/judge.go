package savedmemory

import "time"

// verdict is what a mark says about an image.
type verdict int

const (
	matching   verdict = iota // the volume is as the image left it
	unverified                // no stamp proves that, but all else suggests it
	outdated                  // a writer has had the volume since
	unrecorded                // no save has left the volume, although this release was running the guest
	ambiguous                 // it may be from the save that has left the volume, or a copy of an earlier image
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
	slack := clockSlack
	if im.modified.Nanosecond() == 0 { // scp and some file systems drop the fraction
		slack += time.Second
	}
	return !im.modified.IsZero() && im.modified.Add(slack).UnixMilli() < millis
}

// writtenDuring reports whether the file dates from the save of a mark.
func (im image) writtenDuring(m mark) bool {
	return !im.modified.IsZero() && !im.precedes(m.since) && im.modified.UnixMilli() <= m.at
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
	}

	// 'virsh save --xml' can store an earlier stamp of the same run, and a save can precede the run's first stamp.
	ofAnotherRun := im.stamp != "" && m.stamp != "" && runOf(im.stamp) != runOf(m.stamp)
	switch {
	case ofAnotherRun:
		return outdated
	case im.writtenDuring(m):
		return unverified
	case im.stamp == "" && m.first:
		return unverified
	case im.stamp != "" && m.stamp != runOf(m.stamp): // the save had another stamp
		return outdated
	}
	return ambiguous
}

// judgeWritten accepts only what may be a later managed save whose host could not set the marks. Its time proves nothing, so
// Guard.checkLatestRun must confirm that save.
func judgeWritten(im image, m mark) verdict {
	later := im.modified.UnixMilli() > m.at
	voidedByMark := im.stamp != "" && im.stamp == m.stamp
	if im.managed && later && !voidedByMark {
		return unverified
	}
	return outdated
}
