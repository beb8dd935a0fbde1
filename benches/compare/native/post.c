// A handler for serf, for ../one_post.py. It has no HTTP library, so it is about the cheapest process that can post.
#include <arpa/inet.h>
#include <string.h>
#include <unistd.h>

int main(void) {
    const char *request = "POST / HTTP/1.0\r\nContent-Length: 16\r\n\r\n{\"text\": \"user\"}";
    struct sockaddr_in receiver = {.sin_family = AF_INET, .sin_port = htons(8090)};
    receiver.sin_addr.s_addr = htonl(INADDR_LOOPBACK);

    int connection = socket(AF_INET, SOCK_STREAM, 0);
    if (connect(connection, (struct sockaddr *)&receiver, sizeof receiver) < 0) {
        return 1;
    }
    if (write(connection, request, strlen(request)) < 0) {
        return 1;
    }
    char response[1024];
    return read(connection, response, sizeof response) <= 0;
}
