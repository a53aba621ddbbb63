package api

// RouteReport supplies `virtlvm report`.
const RouteReport = "/v1/report" // POST ReportRequest -> ReportPart

// ReportRequest asks a host for one file of a bug report.
type ReportRequest struct {
	Host string `json:"host,omitempty"` // this host by default
	File string `json:"file,omitempty"` // without it, the response lists the files
}

// ReportPart is a file of a bug report, or the list of a host's files.
type ReportPart struct {
	Files   []string `json:"files,omitempty"`
	Content []byte   `json:"content,omitempty"` // text, compressed with gzip
}
