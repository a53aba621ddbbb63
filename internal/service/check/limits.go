package check

import "context"

const (
	// guestAIO is what a guest with an I/O thread reserves of fs.aio-max-nr.
	guestAIO = 2048
	// spareGuests is the number of further guests that must fit, as when another host is drained.
	spareGuests = 50
)

// AIO is the number of events that are reserved for asynchronous I/O, and its limit. Max is 0 if it is unknown.
type AIO struct{ Used, Max int64 }

func (s *Sources) gatherLimits(_ context.Context, f *Facts) {
	f.AIO = AIO{Used: number(s.Proc, "sys/fs/aio-nr"), Max: number(s.Proc, "sys/fs/aio-max-nr")}
}

func checkAIO(f *Facts) Result {
	if f.AIO.Max == 0 {
		return skip("the kernel does not report fs.aio-max-nr")
	}
	const fix = "run 'sysctl --system'; if that does not raise the limit, set a higher one in /etc/sysctl.d"
	const detail = "fs.aio-max-nr = %d leaves room for %d more guests"
	var found findings
	room := max(0, f.AIO.Max-f.AIO.Used) / guestAIO
	if room == 0 {
		found.fail(fix, detail, f.AIO.Max, room)
	} else if room < spareGuests {
		found.warn(fix, detail, f.AIO.Max, room)
	}
	return found.result(detail, f.AIO.Max, room)
}
