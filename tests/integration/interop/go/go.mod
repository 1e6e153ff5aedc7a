module ollie/interop

go 1.27

require (
	9fans.net/go v0.0.8-0.20250307142834-96bdba94b63f
	github.com/hugelgupf/p9 v0.5.1
)

require (
	github.com/u-root/uio v0.0.0-20240209044354-b3d14b93376a // indirect
	golang.org/x/sys v0.51.0 // indirect
)
