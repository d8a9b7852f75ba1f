// Makes the generated types available to every module as `Api.Queue` and so on.
export * from './api.js';
export as namespace Api;
