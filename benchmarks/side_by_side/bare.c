/* The least that a broker does with records: it receives them, computes their CRC, and appends them to a
 * file.
 *
 *   bare tls FILE PEM RESPONSES   serves librdkafka on the listening socket that is its standard input. The
 * body of the response to each API is the file RESPONSES/KEY bare copy FILE                stores what
 * arrives on the connected socket that is its standard input
 */

#include <arpa/inet.h>
#include <err.h>
#include <fcntl.h>
#include <openssl/ssl.h>
#include <pthread.h>
#include <signal.h>
#include <unistd.h>

#include "../../src/ks_crc32c.c"

enum { PRODUCE = 0, APIS = 32, MAX_BODY = 256, MAX_REQUEST = 2 << 20, READ_AHEAD = 256 << 10 };

static struct response {
    uint32_t size, correlation_id;
    uint8_t body[MAX_BODY];
} responses[APIS];
static int file;
static volatile uint32_t crc;

static void store(const uint8_t *data, size_t size) {
    crc = ks_crc32c(0, data, size);
    if (write(file, data, size) != (ssize_t)size)
        err(1, "write");
}

/* Sends the collected responses whenever the received bytes are used up. */
static bool receive(SSL *tls, BIO *output, void *to, size_t size) {
    for (size_t done = 0, count; done < size; done += count) {
        if (!SSL_pending(tls) && !BIO_pending(SSL_get_rbio(tls)) && BIO_flush(output) != 1)
            return false;
        if (!SSL_read_ex(tls, (uint8_t *)to + done, size - done, &count))
            return false;
    }
    return true;
}

static void *serve(void *tls) {
    uint8_t *request = malloc(MAX_REQUEST);
    BIO *encrypted = BIO_new(BIO_f_ssl()), *output = BIO_new(BIO_f_buffer());
    BIO_set_ssl(encrypted, tls, BIO_NOCLOSE);
    BIO_push(output, encrypted);
    for (uint32_t size; receive(tls, output, &size, sizeof size);) {
        size = ntohl(size);
        if (size > MAX_REQUEST || !receive(tls, output, request, size) || request[1] >= APIS)
            break;
        if (request[1] == PRODUCE)
            store(request, size);
        struct response response = responses[request[1]];
        memcpy(&response.correlation_id, request + 4, 4);
        BIO_write(output, &response, 4 + (int)ntohl(response.size));
    }
    SSL_free(tls);
    return NULL;
}

static void serve_tls(const char *pem, const char *directory) {
    SSL_CTX *context = SSL_CTX_new(TLS_server_method());
    if (!SSL_CTX_use_certificate_chain_file(context, pem) ||
        !SSL_CTX_use_PrivateKey_file(context, pem, SSL_FILETYPE_PEM))
        errx(1, "%s has no key and certificate", pem);
    SSL_CTX_set_ciphersuites(context, "TLS_AES_256_GCM_SHA384");
    for (int key = 0; key < APIS; key++) {
        char path[PATH_MAX];
        snprintf(path, sizeof path, "%s/%d", directory, key);
        int fd = open(path, O_RDONLY);
        if (fd >= 0)
            responses[key].size = htonl(4 + (uint32_t)read(fd, responses[key].body, MAX_BODY));
    }
    signal(SIGPIPE, SIG_IGN);
    for (int client; (client = accept(STDIN_FILENO, NULL, NULL)) >= 0;) {
        pthread_t thread;
        SSL *tls = SSL_new(context);
        /* The read-ahead of OpenSSL 3.0 is slower: it moves its whole buffer after each record. */
        BIO *input = BIO_new(BIO_f_buffer());
        BIO_set_read_buffer_size(input, READ_AHEAD);
        SSL_set_bio(tls, BIO_push(input, BIO_new_socket(client, BIO_NOCLOSE)),
                    BIO_new_socket(client, BIO_CLOSE));
        SSL_set_accept_state(tls);
        pthread_create(&thread, NULL, serve, tls);
    }
}

static void copy(void) {
    static uint8_t buffer[READ_AHEAD];
    for (ssize_t size; (size = recv(STDIN_FILENO, buffer, sizeof buffer, 0)) > 0;)
        store(buffer, (size_t)size);
}

int main(int count, char **words) {
    bool is_tls = count == 5 && !strcmp(words[1], "tls");
    if (!is_tls && (count != 3 || strcmp(words[1], "copy")))
        errx(2, "usage: bare tls FILE PEM RESPONSES | bare copy FILE");
    if ((file = open(words[2], O_WRONLY | O_CREAT | O_TRUNC, 0644)) < 0)
        err(1, "%s", words[2]);
    if (is_tls)
        serve_tls(words[3], words[4]);
    else
        copy();
    return 0;
}
