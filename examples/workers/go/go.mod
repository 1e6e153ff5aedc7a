module ollie/examples/worker

go 1.27
