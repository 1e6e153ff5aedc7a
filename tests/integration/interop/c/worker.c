// Worker handles the jobs of a work group, which ollie serve9p serves at a
// unix socket. It prints each job, then acknowledges it.
//
//	cc -o worker worker.c
//	./worker /run/ollie resize 'image.*'
//
// It speaks 9P2000 without a library: each call sends one message and waits
// for its answer.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum { Tversion = 100, Tattach = 104, Rerror = 107, Twalk = 110, Topen = 112, Tread = 116, Twrite = 118 };
enum { ROOT, FILE_FID, ORDWR = 2, HEADER = 7, MSIZE = 65536 };

static int server;
static unsigned char message[MSIZE];
static size_t size;

static void fail(const char *reason) {
	fprintf(stderr, "worker: %s\n", reason);
	exit(1);
}

static void put(unsigned long long value, int bytes) {
	for (; bytes > 0; bytes--, value >>= 8) message[size++] = value & 0xff;
}

static unsigned long get(size_t at, int bytes) {
	unsigned long value = 0;
	while (bytes-- > 0) value = value << 8 | message[at + bytes];
	return value;
}

static void put_text(const char *text, int length_bytes) {
	size_t length = strlen(text);
	if (size + length_bytes + length > MSIZE) fail("an argument is too long");
	put(length, length_bytes);
	memcpy(message + size, text, length);
	size += length;
}

static void begin(int type) {
	size = 4;
	put(type, 1);
	put(type == Tversion ? 0xffff : 0, 2);
}

static void receive(size_t from, size_t to) {
	for (ssize_t n; from < to; from += n) {
		n = read(server, message + from, to - from);
		if (n <= 0) fail("the connection has closed");
	}
}

// Sends the message and replaces it by the answer.
static void call(void) {
	size_t length = size;
	size = 0;
	put(length, 4);
	for (size_t sent = 0; sent < length;) {
		ssize_t n = write(server, message + sent, length - sent);
		if (n < 0) fail("the connection has closed");
		sent += n;
	}
	receive(0, 4);
	if (get(0, 4) < HEADER || get(0, 4) > MSIZE) fail("this is not a 9P server");
	receive(4, get(0, 4));
	if (message[4] != Rerror) return;
	message[get(0, 4) < MSIZE ? get(0, 4) : MSIZE - 1] = '\0';
	fail((char *)message + HEADER + 2);
}

static void write_file(const char *text) {
	begin(Twrite);
	put(FILE_FID, 4);
	put(0, 8);
	put_text(text, 4);
	call();
}

// Reads a part of the file into the message, after the count. Returns the
// number of its bytes.
static size_t read_file(unsigned long long offset) {
	begin(Tread);
	put(FILE_FID, 4);
	put(offset, 8);
	put(MSIZE - HEADER - 4, 4);
	call();
	if (get(HEADER, 4) > get(0, 4) - HEADER - 4) fail("this is not a 9P server");
	return get(HEADER, 4);
}

int main(int argc, char **argv) {
	struct sockaddr_un address = { .sun_family = AF_UNIX };
	if (argc != 4) return fputs("usage: worker SOCKET GROUP FILTER\n", stderr), 2;
	strncpy(address.sun_path, argv[1], sizeof address.sun_path - 1);
	server = socket(AF_UNIX, SOCK_STREAM, 0);
	if (connect(server, (struct sockaddr *)&address, sizeof address) < 0) return perror(argv[1]), 1;

	begin(Tversion), put(MSIZE, 4), put_text("9P2000", 2), call();
	begin(Tattach), put(ROOT, 4), put(0xffffffff, 4), put_text("worker", 2), put_text("", 2), call();
	begin(Twalk), put(ROOT, 4), put(FILE_FID, 4), put(2, 2), put_text("work", 2), put_text(argv[2], 2), call();
	begin(Topen), put(FILE_FID, 4), put(ORDWR, 1), call();

	write_file(argv[3]);
	for (;;) {
		unsigned long long offset = 0;
		for (size_t n; (n = read_file(offset)) > 0; offset += n) fwrite(message + HEADER + 4, 1, n, stdout);
		fflush(stdout);
		write_file("done");
	}
}
