package cli

import (
	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func pauseJob(kind string) guestJob {
	return guestJob{
		kind: kind, parallel: parallelCommands, needless: unlessShutOff,
		arguments: func(_ *cli.Context, guest string) (any, error) { return api.PauseArgs{Guest: guest}, nil },
	}
}

func (p *program) guestPauseCommand() *cli.Command {
	job := pauseJob(api.KindGuestPause)
	job.trustsNames = true
	job.question = func(_ *cli.Context, guests string) string { return "Pause " + guests + "?" }
	return p.forGuests(spec{
		name:    "guest pause",
		summary: "Halt the CPUs of guests, wherever they run",
		text: "The guest keeps its memory and its locks until `virtlvm guest resume`. It can be migrated and backed up meanwhile. If its " +
			"host fails, an automatic restart boots it. The command interrupts a scheduled backup of the guest, and is refused during " +
			"a migration or another long command. " + asksUnlessNamed,
		example: "virtlvm guest pause vm1",
		flags:   backgroundFlags(),
	}, job)
}

func (p *program) guestResumeCommand() *cli.Command {
	return p.forGuests(spec{
		name:    "guest resume",
		summary: "Let paused guests continue",
		text: "Also resumes a guest that an I/O error has paused; correct the cause first. It refuses a copy that a migration has left " +
			"behind. To resume a guest from a managed-save image, use `virtlvm guest start`.",
		example: "virtlvm guest resume vm1",
		flags:   backgroundFlags(),
	}, pauseJob(api.KindGuestResume))
}
