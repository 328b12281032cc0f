package api

// PipelineSystems lists the systems that pipelines can read and write, the most capable first.
type PipelineSystems struct {
	Sources []PipelineSystem `json:"sources"`
	Targets []PipelineSystem `json:"targets"`
}

// PipelineSystem is a kind of source or target.
type PipelineSystem struct {
	Label  string `json:"label"`
	Scheme string `json:"scheme"`
	// Port is the default port, if there is one.
	Port string `json:"port,omitempty"`
	// Example is a URL, and Help describes its special parts.
	Example string `json:"example"`
	Help    string `json:"help"`
	// WholeURL is true if host, login and database do not suffice to form the URL.
	WholeURL bool `json:"whole_url"`
	// Shapes are the shapes of a target. A log of changes has none.
	Shapes []string `json:"shapes,omitempty"`
}
