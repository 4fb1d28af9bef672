// The rules by which all pages judge a queue of the API.

export const holdsDeadLetters = queue => queue.dead_letters_of?.length > 0;

/**
 * Returns true if messages wait and nothing takes them. A client that polls, as with SQS, is not counted as a consumer, so
 * messages in flight and recent acknowledgements count too. Dead letters are expected to wait.
 */
export const lacksConsumer = (queue, acknowledgedPerS) => queue.ready > 0 && queue.consumers === 0 && queue.in_flight === 0 && !acknowledgedPerS &&
  !holdsDeadLetters(queue) && !queue.settings['webhook-url'];
