/** An empty program, the baseline for `ollie pub`. */
