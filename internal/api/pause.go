package api

// Command types that halt the CPUs of a guest, and let them continue.
const (
	KindGuestPause  = "guest.pause"  // PauseArgs -> PauseResult
	KindGuestResume = "guest.resume" // PauseArgs -> PauseResult
)

// PauseArgs pauses or resumes a guest, wherever it runs. A guest that is already in that state stays as it is.
type PauseArgs struct {
	Guest string `json:"guest"` // name
}

// PauseResult is the result of guest.pause and guest.resume.
type PauseResult struct {
	Guest string `json:"guest"`
	Host  string `json:"host"`
}
